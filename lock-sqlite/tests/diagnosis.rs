//! The diagnosis of a lock file.

use std::time::Duration;

use lock_core::{Evidence, Finding, LockStore, Locks, Severity};
use lock_sqlite::SqliteStore;

use crate::fixture::TestDir;

fn codes(findings: &[Finding]) -> Vec<&'static str> {
    findings.iter().map(|finding| finding.code).collect()
}

/// The severities and codes of the warnings and errors.
async fn found(store: &SqliteStore) -> Vec<(Severity, &'static str)> {
    let findings = store.diagnose().await.unwrap().into_iter();
    findings.filter(|finding| finding.severity > Severity::Info).map(|f| (f.severity, f.code)).collect()
}

#[tokio::test]
async fn healthy_file_has_every_finding_and_no_error() {
    let dir = TestDir::on_disk();
    let store = dir.open().await;
    let findings = store.diagnose().await.unwrap();
    assert_eq!(codes(&findings), SqliteStore::FINDING_CODES);
    assert!(findings.iter().all(|finding| finding.severity < Severity::Error), "{findings:?}");
    let text = |code| findings.iter().find(|finding| finding.code == code).unwrap().text.clone();
    assert_eq!(text("users"), "1 open in this process, and no other process");
    assert_eq!(text("locks"), "0 held, 0 rows in the table");
    assert_eq!(text("realm"), store.realm().to_string());
}

#[tokio::test]
async fn in_memory_file_is_a_warning() {
    let dir = TestDir::in_memory();
    assert!(found(&dir.open().await).await.contains(&(Severity::Warning, "filesystem")));
}

#[tokio::test]
async fn declared_durability_sets_guarantees_and_findings() {
    for (dir, durable, evidence) in [
        (TestDir::on_disk(), None, Evidence::Confirmed),
        (TestDir::on_disk(), Some(false), Evidence::Refuted),
        (TestDir::in_memory(), None, Evidence::Refuted),
        (TestDir::in_memory(), Some(true), Evidence::Declared),
    ] {
        let mut config = dir.config();
        config.durable = durable;
        let store = SqliteStore::open(config).await.unwrap();
        let fact = store.facts().remove(0);
        assert_eq!((fact.code, fact.evidence), ("filesystem", evidence));
        assert!(store.diagnose().await.unwrap().contains(&fact.finding()));
        match Locks::new(store).for_correctness() {
            Ok(_) => assert!(fact.holds()),
            Err(refusal) => assert!(!fact.holds() && refusal.to_string().contains(&fact.remedy), "{refusal}"),
        }
    }
}

#[tokio::test]
async fn stalled_writer_is_an_error() {
    let dir = TestDir::on_disk();
    let mut config = dir.config();
    config.busy_timeout = Duration::from_millis(50);
    let store = SqliteStore::open(config).await.unwrap();
    let writer = dir.writer();
    assert!(found(&store).await.contains(&(Severity::Error, "writable")));
    drop(writer);
    assert!(!codes_of_errors(&store).await.contains(&"writable"));
}

#[tokio::test]
async fn removed_file_is_an_error() {
    let dir = TestDir::on_disk();
    let store = dir.open().await;
    std::fs::remove_file(dir.path()).unwrap();
    assert_eq!(found(&store).await, [(Severity::Error, "file")]);
}

async fn codes_of_errors(store: &SqliteStore) -> Vec<&'static str> {
    let found = found(store).await;
    found.into_iter().filter(|(severity, _)| *severity == Severity::Error).map(|(_, code)| code).collect()
}
