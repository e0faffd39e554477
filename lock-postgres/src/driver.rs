//! [`PostgresDriver`]: opens stores by URL.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, Driver, DriverHints, LockStore, Registry, Result, StoreKind, StoreUrl, async_trait};

use crate::admin::guarantees::AT_BEST;
use crate::admin::init;
use crate::advisory::AdvisoryStore;
use crate::config::{Mode, PostgresConfig};
use crate::layout::schema;
use crate::store::PostgresStore;

/// Opens the URLs `postgres://` and `postgresql://`, and creates their tables.
#[derive(Clone, Copy, Debug, Default)]
pub struct PostgresDriver;

#[async_trait]
impl Driver for PostgresDriver {
    fn kind(&self) -> StoreKind {
        StoreKind {
            schemes: &["postgres", "postgresql"],
            example: "postgres://app@10.0.0.1/orders",
            at_best: AT_BEST,
            provided: "fsync is on, and no server that lags can take over",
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

    async fn open(&self, url: &StoreUrl, _all: &Registry, clock: &Clock) -> Result<Arc<dyn LockStore>> {
        let config = PostgresConfig::from_url(url)?;
        Ok(match config.mode {
            Mode::Rows => Arc::new(PostgresStore::connect(config).await?),
            Mode::Advisory(_) => Arc::new(AdvisoryStore::connect(config, clock).await?),
        })
    }

    fn init_script(&self, url: &StoreUrl) -> Result<Option<String>> {
        Ok(Some(schema::script(&PostgresConfig::from_url(url)?)))
    }

    async fn init(&self, url: &StoreUrl) -> Result<()> {
        init::init(PostgresConfig::from_url(url)?).await
    }

    async fn prune(&self, url: &StoreUrl, idle: Option<Duration>) -> Result<Option<u64>> {
        let config = PostgresConfig::from_url(url)?;
        let after = Some(config.prune_after).filter(|after| !after.is_zero());
        let idle = idle.or(after).unwrap_or(PostgresConfig::DEFAULT_PRUNE_AFTER);
        let removed = match config.mode {
            Mode::Rows => PostgresStore::connect(config).await?.prune(idle).await?,
            Mode::Advisory(_) => AdvisoryStore::connect(config, &Clock::system()).await?.prune(idle).await?,
        };
        Ok(Some(removed))
    }
}
