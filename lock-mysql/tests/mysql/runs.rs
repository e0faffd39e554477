//! Run records, beyond the conformance suite.

use std::time::Duration;

use lock_core::{Claim, ErrorKind, LockStore, Share, Space};

use crate::fixture::{LONG_TTL, Table, codes, grant, name, warnings};
use crate::scene::{Scene, new_claim};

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
    table.server.sql(&format!("update {}_shares set expires_at = expires_at - interval 100 year", table.name));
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_needs_its_holder_and_leaves_equal_records_of_other_jobs() {
    let table = Table::new().await;
    let store = table.open().await;
    let runs = store.run_store().unwrap();
    for job in ["changed", "deleted", "kept"] {
        keep_record(&*store, job).await;
    }
    let done = runs.read_runs(&name("kept")).await.unwrap();
    for (job, text) in [("changed", Some("again")), ("deleted", None)] {
        let stranger = Claim::new(name(job), LONG_TTL);
        assert!(!runs.replace_runs(&name(job), Some(&stranger), done.as_ref(), text).await.unwrap(), "{job}");
        assert!(runs.replace_runs(&name(job), None, done.as_ref(), text).await.unwrap(), "{job}");
    }
    assert_eq!(runs.read_runs(&name("kept")).await.unwrap().unwrap().text, "done");
}

/// A cluster compares only changed rows, so this is what makes the write conflict with a takeover on another member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_also_changes_its_holders_row() {
    let scene = Scene::new().await;
    let claim = new_claim(Share::Lock, "job");
    grant(&*scene.store, &claim).await;
    let before = scene.leases(&claim).await;
    assert!(
        scene.store.run_store().unwrap().replace_runs(claim.name(), Some(&claim), None, Some("text")).await.unwrap()
    );
    assert_ne!(scene.leases(&claim).await, before);
}
