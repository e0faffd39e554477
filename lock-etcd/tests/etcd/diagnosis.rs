//! The diagnosis of a cluster.

use lock_core::{Finding, LockStore, Locks, Severity};
use lock_testkit::{Etcd, eventually};

use crate::fixture::store;

fn with_code<'a>(findings: &'a [Finding], code: &str) -> Vec<&'a Finding> {
    findings.iter().filter(|finding| finding.code == code).collect()
}

/// Repeats the diagnosis until the findings are as expected, since a busy member may not respond in time.
async fn diagnosis(locks: &Locks, is_expected: impl Fn(&[Finding]) -> bool) -> Vec<Finding> {
    eventually("the expected findings", async || match locks.diagnose().await {
        Ok(findings) if is_expected(&findings) => Ok(findings),
        Err(error) if !error.is_retryable() => panic!("{error:?}"),
        other => Err(other),
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn diagnosis_reports_members_versions_and_shortest_ttl() {
    let mut etcd = Etcd::start(3);
    let store = store(etcd.endpoints()).await;
    assert_eq!(store.realm().as_str().split_once(':').unwrap().0, "etcd");
    etcd.member_mut(2).kill();
    // The remaining members may have to elect a new leader first.
    let findings = diagnosis(&Locks::builder_of(store).build(), |findings| {
        let has_leader = findings.iter().any(|finding| finding.text.contains("reachable, leader"));
        has_leader && findings.iter().all(|finding| finding.severity < Severity::Error)
    })
    .await;
    let endpoints = with_code(&findings, "endpoint");
    assert_eq!(endpoints.len(), 3);
    assert_eq!(
        endpoints.iter().filter(|finding| finding.text.contains("reachable, leader")).count(),
        1,
        "{findings:?}"
    );
    assert_eq!(endpoints[2].severity, Severity::Warning);
    assert!(endpoints[2].text.contains("cannot read the status"), "{}", endpoints[2]);
    let versions = with_code(&findings, "version");
    assert_eq!(versions.len(), 2);
    let is_old = versions[0].text.trim_start_matches('"').starts_with("3.4.");
    assert_eq!(versions[0].severity > Severity::Info, is_old, "{}", versions[0]);
    assert_eq!(with_code(&findings, "quorum")[0].text, "voting servers: 3, required: 2");
    assert_eq!(with_code(&findings, "alarms")[0].severity, Severity::Info);
    assert!(with_code(&findings, "shortest-ttl")[0].text.starts_with("1s"), "{findings:?}");
}
