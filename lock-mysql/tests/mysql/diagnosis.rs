//! Diagnosis of faults that arise after a store was opened.

use lock_core::{Attempt, LockStore, Retention, Severity, Share};
use lock_mysql::MySqlStore;
use lock_testkit::{MariaDb, Proxy};

use crate::fixture::{Table, codes, init, open, request, warnings};
use crate::scene::new_claim;

/// Returns the severities and codes of the warnings and errors.
async fn found(store: &dyn LockStore) -> Vec<(Severity, &'static str)> {
    warnings(store).await.iter().map(|finding| (finding.severity, finding.code)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healthy_server_has_only_info_findings() {
    let table = Table::new().await;
    table.server.sql(&format!("grant select, insert, update, delete on {0}_queue to {0}@'127.0.0.1'", table.name));
    let findings = table.open().await.diagnose().await.unwrap();
    assert_eq!(codes(&findings), MySqlStore::FINDING_CODES);
    assert!(findings.iter().all(|finding| finding.severity == Severity::Info), "{findings:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_or_non_transactional_tables_are_an_error() {
    let table = Table::new().await;
    let store = table.open().await;
    for change in ["alter table {t}_meta engine = Aria", "drop table {t}_fence", "drop table {t}_meta"] {
        table.server.sql(&change.replace("{t}", &table.name));
        let found = found(&*store).await;
        for code in ["table", "realm"] {
            assert!(found.contains(&(Severity::Error, code)), "{change}: {code}: {found:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabling_sync_breaks_the_guarantees() {
    let server = MariaDb::start(&[]);
    init(&server.url()).await.unwrap();
    let store = open(&server.url()).await;
    server.sql("set global innodb_flush_log_at_trx_commit = 2");
    assert_eq!(found(&*store).await, [(Severity::Warning, "durability"), (Severity::Error, "guarantees")]);
    assert_eq!(found(&*open(&server.url()).await).await, [(Severity::Warning, "durability")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declaration_overrides_probe_and_refusal_names_cause() {
    let table = Table::on(MariaDb::start(&["--innodb-flush-log-at-trx-commit=2"]).into()).await;
    let refusal = crate::fixture::locks(&table.open().await).for_correctness().unwrap_err().to_string();
    assert!(refusal.contains("innodb_flush_log_at_trx_commit") && refusal.contains("durable=true"), "{refusal}");
    // A quorum must not count the vote of a server that may have forgotten a lease.
    let attempt = request(&*table.open().await, &new_claim(Share::Lock, "vote")).await;
    assert!(matches!(&attempt, Attempt::Granted(lease) if lease.retention != Retention::Complete), "{attempt:?}");
    let store = open(&table.url("&durable=true&failover=none")).await;
    assert!(crate::fixture::is_safe(&*store));
    let findings = store.diagnose().await.unwrap();
    let declared = findings.into_iter().filter(|finding| finding.evidence == Some(lock_core::Evidence::Declared));
    assert_eq!(codes(&declared.collect::<Vec<_>>()), ["durability", "replica"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_replica_record_still_allows_locking() {
    let table = Table::new().await;
    let t = &table.name;
    table.server.sql(&format!(
        "update {t}_meta set replica_seen = now();
         revoke select on {t}_meta from {t}@'127.0.0.1';
         grant select (id, version, realm, floor, pruned_to) on {t}_meta to {t}@'127.0.0.1'"
    ));
    let store = table.open().await;
    assert!(!crate::fixture::is_safe(&*store));
    crate::fixture::locks(&store).lock("job").acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn url_can_make_a_safe_server_too_weak() {
    let table = Table::new().await;
    assert!(crate::fixture::is_safe(&*table.open().await));
    let proxy = Proxy::to(table.server.port());
    let two_hosts = table.url("").replace('@', &format!("@127.0.0.1:{},", proxy.port()));
    for url in [table.url("&durable=false"), table.url("&failover=asynchronous"), two_hosts] {
        assert!(!crate::fixture::is_safe(&*open(&url).await), "{url}");
    }
}
