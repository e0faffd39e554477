//! [`SqliteDriver`]: opens stores by URL.

use std::sync::Arc;

use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::admin::guarantees::AT_BEST;
use crate::config::SqliteConfig;
use crate::store::SqliteStore;

/// Opens the URL `sqlite:PATH`.
#[derive(Clone, Copy, Debug, Default)]
pub struct SqliteDriver;

#[async_trait]
impl Driver for SqliteDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["sqlite"],
            example: "sqlite:/var/lib/app/locks.db",
            at_best: AT_BEST,
            provided: "in a file on a disk",
        }
    }

    fn hints(&self) -> DriverHints {
        let mut hints = DriverHints::default();
        hints.selected_by = "path";
        hints.has_host_and_port = false;
        hints
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, _clock: &Clock) -> Result<Arc<dyn LockStore>> {
        Ok(Arc::new(SqliteStore::open(SqliteConfig::from_url(url)?).await?))
    }

    async fn open_existing(&self, url: &StoreUrl, _all: &Registry, _clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let config = SqliteConfig { existing: true, ..SqliteConfig::from_url(url)? };
        Ok(Arc::new(SqliteStore::open(config).await?))
    }

    /// The script is empty, because the file records the machine that creates it.
    fn init_script(&self, _url: &StoreUrl) -> Result<Option<String>> {
        Ok(Some(String::new()))
    }

    /// Creates a missing file, which the commands that only read would refuse.
    async fn init(&self, url: &StoreUrl) -> Result<()> {
        let store = SqliteStore::open(SqliteConfig::from_url(url)?).await?;
        store.close().await;
        Ok(())
    }
}
