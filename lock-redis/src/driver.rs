//! Opens stores by URL.

use std::sync::Arc;

use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::admin::guarantees::BEST_GUARANTEES;
use crate::config::RedisConfig;
use crate::store::RedisStore;

/// Opens `redis://`, `rediss://`, `redis+unix:`, `redis-sentinel://` and `redis-cluster://`.
#[derive(Clone, Copy, Debug, Default)]
pub struct RedisDriver;

#[async_trait]
impl Driver for RedisDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["redis", "rediss", "redis+unix", "redis-sentinel", "redis-cluster"],
            example: "redis://10.0.0.1:6379/0",
            at_best: BEST_GUARANTEES,
            provided: "one server that syncs every write and has no replica",
        }
    }

    fn hints(&self) -> DriverHints {
        let mut hints = DriverHints::default();
        hints.selected_by = "prefix and database number";
        hints.tls_parameter = Some("tls=true");
        hints
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, _clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(RedisStore::connect(RedisConfig::from_url(url)?).await?))
    }
}
