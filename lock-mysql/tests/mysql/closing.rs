//! Closing connections, which the server must not count as aborted.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Clock, LockStore, Locks, Registry};
use lock_mysql::MySqlDriver;
use lock_testkit::{MariaDb, Proxy, equal, eventually};
use tokio::time::timeout;

use crate::fixture::{LONG_TTL, Table, grant, init, locks, name, patient};

/// Returns the server's count of aborted connections, once the table's user has none open.
async fn count_aborted(table: &Table) -> String {
    eventually("the end of the connections", async || equal(table.count_connections("true"), 0)).await;
    table.server.sql("show global status like 'Aborted_clients'")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_connection_is_aborted() {
    // A dedicated server, because the test reads its counter.
    let table = Table::on(Arc::new(MariaDb::start(&[]))).await;
    table.server.sql(&format!("grant all on locks.* to {}@'127.0.0.1'", table.name));
    let before = count_aborted(&table).await;

    init(&table.url("")).await.unwrap();
    assert_eq!(count_aborted(&table).await, before, "after init");
    drop(table.open().await);
    assert_eq!(count_aborted(&table).await, before, "after dropping a store");
    for mode in ["rows", "advisory"] {
        let url = patient(&table.url(&format!("&mode={mode}"))).unwrap();
        let store = Registry::new().with(MySqlDriver).open(&url, &Clock::system()).await.unwrap();
        // The store outlives the handle, as it does in a process that exits without dropping it.
        let locks = Locks::builder_of(store.clone()).ttl(LONG_TTL).build();
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
        locks.close().await;
        assert_eq!(count_aborted(&table).await, before, "after closing a store in the mode {mode}");
    }

    #[cfg(feature = "sqlx-pool")]
    {
        let options = sqlx::mysql::MySqlPoolOptions::new().max_connections(4);
        let pool = options.connect(table.url("").split('?').next().unwrap()).await.unwrap();
        let name = lock_mysql::Table::parse(&table.name, Some("locks")).unwrap();
        drop(lock_mysql::MySqlStore::from_pool(pool.clone(), lock_mysql::MySqlConfig::new([], name)).await.unwrap());
        pool.close().await;
        assert_eq!(count_aborted(&table).await, before, "after borrowing from a pool");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_does_not_wait_for_a_silent_server() {
    let table = Table::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, "&response_timeout=60s").await;
    proxy.hold();
    timeout(Duration::from_secs(30), store.close()).await.expect("closing waited for the server");
    proxy.forward();
    eventually("the end of the connection", async || equal(table.count_connections("true"), 0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_one_handle_keeps_the_connection_of_another_holder() {
    let table = Table::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, "").await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&*store, &claim).await;
    // As on a server that has no connection left.
    proxy.refuse_new();
    locks(&store).close().await;
    grant(&*store, &claim).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handles_that_share_a_store_log_in_again_only_once() {
    let table = Table::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = table.open_through(&proxy, "").await;
    let run_job = async || {
        let locks = locks(&store);
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
        locks.close().await;
    };
    run_job().await;
    run_job().await;
    let logins = proxy.attempts();
    for _ in 0..10 {
        run_job().await;
    }
    assert_eq!(proxy.attempts(), logins);
}
