//! The conformance suite on MariaDB: on lease rows, and with the locks of `GET_LOCK` besides.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_conformance::steps::patient;
use lock_conformance::{Deployment, Factory, Failure, async_trait};
use lock_core::{Clock, LockStore, Registry};
use lock_mysql::{AdvisoryStore, MySqlDriver, MySqlStore};
use lock_testkit::MariaDb;

/// Tables for each case, on one server.
struct Rows {
    server: Arc<MariaDb>,
    deployments: AtomicU32,
}

/// A server for each case, since its named locks have no tables.
struct Advisory;

struct Tables {
    url: String,
    _server: Arc<MariaDb>,
}

async fn deploy(server: Arc<MariaDb>, keys: &str) -> Result<Arc<dyn Deployment>, Failure> {
    let url = format!("{}?{keys}", server.url());
    Registry::new().with(MySqlDriver).init(&patient(&url)?).await?;
    Ok(Arc::new(Tables { url, _server: server }))
}

#[async_trait]
impl Factory for Rows {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let number = self.deployments.fetch_add(1, Ordering::Relaxed);
        deploy(self.server.clone(), &format!("table=t{number}")).await
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(1_500)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        MySqlStore::FINDING_CODES
    }
}

#[async_trait]
impl Factory for Advisory {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        deploy(Arc::new(MariaDb::start(&[])), "mode=advisory").await
    }

    fn ttl(&self) -> Duration {
        Duration::from_millis(1_500)
    }

    fn finding_codes(&self) -> &'static [&'static str] {
        AdvisoryStore::FINDING_CODES
    }
}

#[async_trait]
impl Deployment for Tables {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Registry::new().with(MySqlDriver).open(&patient(&self.url)?, &Clock::system()).await?)
    }
}

fn main() -> ExitCode {
    let rows = Rows { server: Arc::new(MariaDb::start(&[])), deployments: AtomicU32::new(0) };
    let mut deployments = vec![("rows", Arc::new(rows) as _)];
    if lock_testkit::is_full_tier() {
        deployments.push(("advisory", Arc::new(Advisory) as _));
    }
    lock_conformance::run_each(deployments)
}
