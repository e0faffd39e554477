//! [`MySqlDriver`]: opens stores by URL.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::admin::init;
use crate::advisory::AdvisoryStore;
use crate::config::{Mode, MySqlConfig};
use crate::layout::schema;
use crate::store::MySqlStore;

/// Opens the URLs `mysql://` and `mariadb://`, and creates their tables.
#[derive(Clone, Copy, Debug, Default)]
pub struct MySqlDriver;

#[async_trait]
impl Driver for MySqlDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["mysql", "mariadb"],
            example: "mysql://app@10.0.0.1/orders",
            at_best: lock_sql::AT_BEST,
            provided: "every commit is synced, and no server that lags can take over",
        }
    }

    fn hints(&self) -> DriverHints {
        let mut hints = DriverHints::default();
        hints.selected_by = "database and table";
        hints.tls_parameter = Some("sslmode=verify-full");
        hints
    }

    fn takes_credentials(&self) -> bool {
        true
    }

    async fn open(&self, url: &StoreUrl, _all: &Registry, _clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let config = MySqlConfig::from_url(url)?;
        Ok(match config.mode {
            Mode::Rows => Arc::new(MySqlStore::connect(config).await?),
            Mode::Advisory => Arc::new(AdvisoryStore::connect(config).await?),
        })
    }

    fn init_script(&self, url: &StoreUrl) -> Result<Option<String>> {
        Ok(Some(schema::script(&MySqlConfig::from_url(url)?.table)))
    }

    async fn init(&self, url: &StoreUrl) -> Result<()> {
        init::init(MySqlConfig::from_url(url)?).await
    }

    async fn prune(&self, url: &StoreUrl, idle: Option<Duration>) -> Result<Option<u64>> {
        let config = MySqlConfig { mode: Mode::Rows, ..MySqlConfig::from_url(url)? };
        let after = Some(config.prune_after).filter(|after| !after.is_zero());
        let idle = idle.or(after).unwrap_or(MySqlConfig::DEFAULT_PRUNE_AFTER);
        let store = MySqlStore::connect(config).await?;
        let removed = store.prune(idle).await?;
        store.close().await;
        Ok(Some(removed))
    }
}
