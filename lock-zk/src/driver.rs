//! [`ZkDriver`]: opens `zk:` and `zks:`.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, Driver, Guarantees, LockStore, Offers, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::config::ZkConfig;
use crate::store::ZkStore;

/// Opens ZooKeeper at `zk://host,host/prefix`, and with TLS at `zks://`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ZkDriver;

#[async_trait]
impl Driver for ZkDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["zk", "zks"],
            example: "zk://10.0.0.1,10.0.0.2,10.0.0.3/app",
            at_best: Guarantees::of_consensus(3).offers(Offers::ALL).run_records(true),
            provided: "the loss of a minority with 3 or more servers",
        }
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(ZkStore::connect(ZkConfig::from_url(url)?, clock).await?))
    }

    /// Deletes the minimum holds that have ended, which does not depend on `idle`.
    async fn prune(&self, url: &StoreUrl, _idle: Option<Duration>) -> Result<Option<u64>> {
        ZkStore::connect(ZkConfig::from_url(url)?, &Clock::system()).await?.prune().await.map(Some)
    }
}
