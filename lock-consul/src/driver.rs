//! [`ConsulDriver`]: opens `consul:` and `consuls:`.

use std::sync::Arc;

use lock_core::{Clock, Driver, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::config::ConsulConfig;
use crate::facts::{REDUNDANT_VOTERS, at_best};
use crate::store::ConsulStore;

/// Opens Consul at `consul://host,host/prefix`, and with TLS at `consuls://`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConsulDriver;

#[async_trait]
impl Driver for ConsulDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["consul", "consuls"],
            example: "consul://10.0.0.1,10.0.0.2,10.0.0.3/app",
            at_best: at_best(REDUNDANT_VOTERS),
            provided: "the loss of a minority with 3 or more servers",
        }
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(ConsulStore::connect(ConsulConfig::from_url(url)?, clock).await?))
    }
}
