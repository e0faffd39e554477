//! Tables and stores on either server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use lock_conformance::steps::patient;
use lock_core::{Clock, LockStore, Locks, Result};
use lock_testkit::Proxy;
pub(crate) use lock_testkit::fixture::LONG_TTL;
use lock_testkit::fixture::retry;

use crate::application::{Pool, Transaction};
use crate::server::Server;
pub(crate) use crate::server::{init, registry};

/// Runs each scenario as a test in a module `postgres`, and in a module `mysql`. `./test.sh STORE` selects by that name.
macro_rules! on_both_servers {
    ($($(#[$attribute:meta])* $scenario:ident,)*) => {
        on_both_servers!(@ postgres PostgresServer $($(#[$attribute])* $scenario)*);
        on_both_servers!(@ mysql MariaDb $($(#[$attribute])* $scenario)*);
    };
    (@ $store:ident $server:ident $($(#[$attribute:meta])* $scenario:ident)*) => {
        mod $store {
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                $(#[$attribute])*
                async fn $scenario() {
                    super::$scenario::<lock_testkit::$server>().await;
                }
            )*
        }
    };
}
pub(crate) use on_both_servers;

/// The tables of one test, on the shared server.
pub(crate) struct Table<S> {
    pub(crate) server: Arc<S>,
    /// The name of the lease table, and of its user.
    pub(crate) name: String,
}

impl<S: Server> Table<S> {
    pub(crate) async fn new() -> Table<S> {
        static TABLES: AtomicU32 = AtomicU32::new(0);
        let table = Table { server: S::shared(), name: format!("t{}", TABLES.fetch_add(1, Ordering::Relaxed)) };
        init(&format!("{}?table={}", table.server.url(), table.name)).await;
        table.server.add_user(&table.name);
        table
    }

    /// Returns the URL for the table's user, with extra parameters.
    pub(crate) fn url(&self, parameters: &str) -> String {
        let url = self.server.url().replace(&format!("{}@", S::ADMIN), &format!("{}@", self.name));
        format!("{url}?table={}{parameters}", self.name)
    }

    pub(crate) async fn open(&self) -> Arc<dyn LockStore> {
        open(&self.url("")).await
    }

    /// Locks the row of a name in another client's transaction.
    pub(crate) async fn lock_row(&self, row: &str) -> Transaction {
        let mut other = Pool::connect(&self.server.url()).await.begin().await;
        other.run(format!("select 1 from {} where name = '{row}' for update", self.name), &[]).await.unwrap();
        other
    }

    /// Opens a store that reaches the server through a proxy.
    pub(crate) async fn open_through(&self, proxy: &Proxy, keys: &str) -> Arc<dyn LockStore> {
        let own = format!(":{}/", self.server.port());
        open(&self.url(keys).replace(&own, &format!(":{}/", proxy.port()))).await
    }
}

pub(crate) async fn try_open(url: &str) -> Result<Arc<dyn LockStore>> {
    registry().open(&patient(url)?, &Clock::system()).await
}

pub(crate) async fn open(url: &str) -> Arc<dyn LockStore> {
    retry(|| try_open(url)).await
}

pub(crate) fn locks(store: &Arc<dyn LockStore>) -> Locks {
    Locks::builder_of(store.clone()).ttl(LONG_TTL).build()
}
