//! [`EtcdDriver`]: opens `etcd:` and `etcds:`.

use std::sync::Arc;

use lock_core::{Clock, Driver, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::{environment, facts};

/// Opens etcd at `etcd://host,host/prefix`, and with TLS at `etcds://`.
///
/// Settings that the URL omits are taken from `ETCDCTL_USER`, `ETCDCTL_PASSWORD`, `ETCDCTL_CACERT`,
/// `ETCDCTL_CERT` and `ETCDCTL_KEY`. They never break a URL that connects alone.
#[derive(Clone, Copy, Debug, Default)]
pub struct EtcdDriver;

#[async_trait]
impl Driver for EtcdDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["etcd", "etcds"],
            example: "etcd://10.0.0.1,10.0.0.2,10.0.0.3/app",
            at_best: facts::at_best(3),
            provided: "the loss of a minority with 3 or more members",
        }
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(environment::connect(url, clock).await?))
    }
}
