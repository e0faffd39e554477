//! Test servers, tables and stores.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

pub(crate) use lock_conformance::steps::{codes, grant, grant_eventually, name, patient, warnings};
use lock_core::{Clock, LockStore, Locks, Registry, Result};
use lock_postgres::{PostgresConfig, PostgresDriver, PostgresStore};
use lock_testkit::{PostgresServer, WAIT_TIMEOUT};

/// Far longer than any test, so a passing test cannot have waited for such a lease to expire.
pub(crate) const LONG: Duration = Duration::from_secs(600);

/// Returns the server that non-destructive tests share. It stops when the last of them ends.
pub(crate) fn shared_server() -> Arc<PostgresServer> {
    static SHARED: Mutex<Weak<PostgresServer>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    shared.upgrade().unwrap_or_else(|| {
        let server = Arc::new(PostgresServer::start(&[]));
        *shared = Arc::downgrade(&server);
        server
    })
}

/// A table of one test, and its server.
pub(crate) struct Table {
    pub(crate) server: Arc<PostgresServer>,
    pub(crate) name: String,
}

impl Table {
    /// A new table on the shared server.
    pub(crate) async fn new() -> Table {
        static TABLES: AtomicU32 = AtomicU32::new(0);
        let table =
            Table { server: shared_server(), name: format!("t{}.lease", TABLES.fetch_add(1, Ordering::Relaxed)) };
        init(&table.url("")).await.unwrap();
        table
    }

    /// Returns the table's URL, with extra parameters.
    pub(crate) fn url(&self, keys: &str) -> String {
        format!("{}?table={}{keys}", self.server.url(), self.name)
    }

    pub(crate) async fn open(&self) -> Arc<PostgresStore> {
        open(&self.url("")).await
    }
}

pub(crate) async fn init(url: &str) -> Result<()> {
    Registry::new().with(PostgresDriver).init(&patient(url)?).await.map(|_| ())
}

pub(crate) async fn try_open(url: &str) -> Result<Arc<PostgresStore>> {
    Ok(Arc::new(PostgresStore::connect(PostgresConfig::from_url(&patient(url)?)?).await?))
}

pub(crate) async fn open(url: &str) -> Arc<PostgresStore> {
    let started = Instant::now();
    loop {
        match try_open(url).await {
            Ok(store) => return store,
            Err(error) => assert!(error.is_retryable() && started.elapsed() < WAIT_TIMEOUT, "{error:?}"),
        }
    }
}

/// Opens the store of this URL, in either mode.
pub(crate) async fn open_any(url: &str) -> Result<Arc<dyn LockStore>> {
    Registry::new().with(PostgresDriver).open(&patient(url)?, &Clock::system()).await
}

pub(crate) fn locks(store: &Arc<PostgresStore>) -> Locks {
    Locks::builder_of(store.clone()).ttl(LONG).build()
}

/// Starts a server with the default tables, and the role `app` with exactly the documented privileges.
pub(crate) async fn server_with_app(settings: &[&str]) -> PostgresServer {
    let server = PostgresServer::start(settings);
    init(&server.url()).await.unwrap();
    server.psql(
        "create role app login;
         grant select, insert, update, delete on leasehold, leasehold_shares, leasehold_queue to app;
         grant select, update on leasehold_meta to app",
    );
    server
}

/// The same URL for the role `app`.
pub(crate) fn as_app(url: &str) -> String {
    url.replace("postgres@", "app@")
}

/// The URL of both servers, for the role `app`.
pub(crate) fn url_of_both(first: &PostgresServer, second: &PostgresServer) -> String {
    format!("postgres://app@127.0.0.1:{},127.0.0.1:{}/postgres", first.port(), second.port())
}

/// Returns the error of `for_correctness` on a new store, if any.
pub(crate) async fn refusal(url: &str) -> Option<String> {
    locks(&open(url).await).for_correctness().err().map(|error| error.to_string())
}
