//! The conformance suite on lease rows and in advisory mode, as a user with the documented privileges. The
//! server is MariaDB, or the MySQL release that `LEASEHOLD_SERVER` names.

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

async fn deploy(server: Arc<MariaDb>, table: &str, mode: &str) -> Result<Arc<dyn Deployment>, Failure> {
    let url = format!("{}?table={table}&mode={mode}", server.url());
    Registry::new().with(MySqlDriver).init(&patient(&url)?).await?;
    let page = include_str!("../../docs/stores/mysql.md");
    let grants = page.lines().filter(|line| line.starts_with("grant "));
    let is_mariadb = server.sql("select version()").contains("MariaDB");
    let grants: Vec<_> = grants.filter(|line| !(is_mariadb && line.contains("-- MySQL"))).collect();
    let grants = grants.join("\n").replace("orders.leasehold", &format!("locks.{table}"));
    let grants = grants.replace(" to app;", &format!(" to {table};"));
    server.sql(&format!("create user {table} identified by 'secret';\n{grants}"));
    let url = url.replace("root@", &format!("{table}:secret@"));
    Ok(Arc::new(Tables { url, _server: server }))
}

#[async_trait]
impl Factory for Rows {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let number = self.deployments.fetch_add(1, Ordering::Relaxed);
        deploy(self.server.clone(), &format!("t{number}"), "rows").await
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
        deploy(Arc::new(MariaDb::start(&[])), "leasehold", "advisory").await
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
