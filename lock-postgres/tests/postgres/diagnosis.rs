//! Diagnosis of faults that arise after a store was opened.

use lock_core::{Attempt, Claim, LockStore, Retention, Severity};
use lock_postgres::{AdvisoryStore, PostgresStore};
use lock_testkit::PostgresServer;

use crate::fixture::{LONG_TTL, Table, codes, init, name, open, open_any, shared_server, warnings};

/// Returns the severities and codes of the warnings and errors.
async fn found(store: &dyn LockStore) -> Vec<(Severity, &'static str)> {
    warnings(store).await.iter().map(|finding| (finding.severity, finding.code)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healthy_server_has_only_info_findings_in_both_modes() {
    let table = Table::new().await;
    let advisory = format!("{}?table=diagnosed.lease&mode=advisory", shared_server().url());
    init(&advisory).await.unwrap();
    assert_eq!(PostgresStore::FINDING_CODES, AdvisoryStore::FINDING_CODES);
    for url in [table.url(""), advisory] {
        let findings = open_any(&url).await.unwrap().diagnose().await.unwrap();
        assert_eq!(codes(&findings), PostgresStore::FINDING_CODES);
        assert!(findings.iter().all(|finding| finding.severity == Severity::Info), "{findings:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn table_set_unlogged_breaks_the_guarantees() {
    let table = Table::new().await;
    let store = table.open().await;
    table.server.psql(&format!("alter table {} set unlogged", table.name));
    assert_eq!(found(&*store).await, [(Severity::Warning, "table"), (Severity::Error, "guarantees")]);
    assert_eq!(found(&*table.open().await).await, [(Severity::Warning, "table")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_table_is_an_error() {
    let table = Table::new().await;
    let store = table.open().await;
    table.server.psql(&format!("drop table {}", table.name));
    let found = found(&*store).await;
    for code in ["table", "guarantees", "realm"] {
        assert!(found.contains(&(Severity::Error, code)), "{code}: {found:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_does_not_sync_is_a_warning() {
    let server = PostgresServer::start(&[]);
    init(&server.url()).await.unwrap();
    for setting in ["fsync", "full_page_writes"] {
        server.set(setting, "off");
        let store = open(&server.url()).await;
        assert_eq!(found(&*store).await, [(Severity::Warning, "fsync")], "{setting}");
        // A quorum must not count on this server to remember leases from before its start.
        let attempt = store.request(&Claim::new(name(setting), LONG_TTL)).await.unwrap();
        let Attempt::Granted(lease) = attempt else { panic!("a free lock was refused") };
        assert!(matches!(lease.retention, Retention::Since(_)), "{setting}: {lease:?}");
        server.set(setting, "on");
    }
}
