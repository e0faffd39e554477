//! Run records, beyond the conformance suite.

use std::time::Duration;

use lock_core::{Claim, ErrorKind, LockStore, Space};

use crate::fixture::{LONG_TTL, Table, codes, grant, name, warnings};

/// Creates, changes and reads the record of a name as its holder.
pub(crate) async fn keep_record(store: &dyn LockStore, job: &str) {
    let (runs, claim) = (store.run_store().unwrap(), Claim::new(name(job), LONG_TTL));
    grant(store, &claim).await;
    for text in ["started", "done"] {
        let before = runs.read_runs(claim.name()).await.unwrap();
        assert!(runs.replace_runs(claim.name(), Some(&claim), before.as_ref(), Some(text)).await.unwrap());
        assert_eq!(runs.read_runs(claim.name()).await.unwrap().unwrap().text, text);
    }
    store.release(&claim, Duration::ZERO).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_no_lease_and_outlives_pruning() {
    let table = Table::new().await;
    let store = table.open().await;
    keep_record(&*store, "job").await;
    assert_eq!(codes(&warnings(&*store).await), ["queue"], "the user lacks only those privileges");
    for space in [Space::Locks, Space::Permits] {
        assert!(store.list(space, None, 10).await.unwrap().is_empty());
    }
    // Pruning visits a range of names, which here includes the record's.
    table.server.sql(&format!("update {} set expires_at = '2000-01-01'", table.name));
    assert_eq!(store.prune(Duration::from_secs(1)).await.unwrap(), 1);
    assert_eq!(store.run_store().unwrap().read_runs(&name("job")).await.unwrap().unwrap().text, "done");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_privilege_is_reported() {
    let table = Table::new().await;
    table.server.sql(&format!("revoke insert on locks.{0}_shares from {0}@'127.0.0.1'", table.name));
    let store = table.open().await;
    let error = store.run_store().unwrap().replace_runs(&name("job"), None, None, Some("text")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("run records"), "{error}");
}

#[cfg(feature = "sqlx-pool")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_borrowed_pool_keeps_records() {
    use lock_mysql::{MySqlConfig, MySqlStore};

    let table = Table::new().await;
    let pool = sqlx::MySqlPool::connect(&table.server.url()).await.unwrap();
    let mut config = MySqlConfig::new([], lock_mysql::Table::parse(&table.name, Some("locks")).unwrap());
    (config.connect_timeout, config.response_timeout) = (Duration::from_secs(30), Duration::from_secs(30));
    keep_record(&MySqlStore::from_pool(pool, config).await.unwrap(), "job").await;
}
