//! [`KubernetesDriver`]: opens `kubernetes:`.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::config::KubernetesConfig;
use crate::store::{KubernetesStore, SURVIVES, backend, cas_config, connect};

/// Opens the Leases of a namespace at `kubernetes://NAMESPACE`.
#[derive(Clone, Copy, Debug, Default)]
pub struct KubernetesDriver;

#[async_trait]
impl Driver for KubernetesDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["kubernetes"],
            example: "kubernetes://locks",
            at_best: KubernetesStore::at_best(SURVIVES, true),
            provided: "",
        }
    }

    fn hints(&self) -> DriverHints {
        let mut hints = DriverHints::default();
        hints.opens_lazily = true;
        hints.selected_by = "namespace and prefix";
        hints.has_host_and_port = false;
        hints
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(connect(KubernetesConfig::from_url(url)?, clock).await?))
    }

    async fn open_existing(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(open_lazy(url, clock).await?))
    }

    async fn prune(&self, url: &StoreUrl, idle: Option<Duration>) -> Result<Option<u64>> {
        let store = open_lazy(url, &Clock::system()).await?;
        store.prune(idle.unwrap_or(store.default_idle())).await.map(Some)
    }
}

async fn open_lazy(url: &StoreUrl, clock: &Clock) -> Result<KubernetesStore> {
    let config = KubernetesConfig::from_url(url)?;
    KubernetesStore::open_lazy(backend(&config).await?, cas_config(&config), clock).await
}
