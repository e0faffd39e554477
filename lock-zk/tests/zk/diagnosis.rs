//! The diagnosis of an ensemble.

use lock_core::{Clock, Finding, LockStore, Locks, Severity};
use lock_testkit::{Proxy, ZooKeeper, eventually};
use lock_zk::{ZkConfig, ZkStore};

fn with_code<'a>(findings: &'a [Finding], code: &str) -> Vec<&'a Finding> {
    findings.iter().filter(|finding| finding.code == code).collect()
}

/// Repeats the diagnosis until a remaining server responds, since a busy one may time out.
async fn diagnosis(locks: &Locks) -> Vec<Finding> {
    let diagnose = async || locks.diagnose().await.inspect_err(|error| assert!(error.is_retryable(), "{error:?}"));
    eventually("a diagnosis", diagnose).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn diagnosis_reports_servers_versions_quorum_and_limits() {
    let mut zookeeper = ZooKeeper::start(3);
    // Without a configured tick.
    let store = ZkStore::connect(ZkConfig::new(zookeeper.endpoints(), "/app"), &Clock::system()).await.unwrap();
    assert_eq!(store.realm().as_str().split_once(':').unwrap().0, "zk");
    let leader = zookeeper.leader();
    let gone = (leader + 1) % 3;
    let server = zookeeper.endpoints()[leader].clone();
    zookeeper.server_mut(gone).kill();
    let findings = diagnosis(&Locks::new(store)).await;
    let servers = with_code(&findings, "server");
    assert_eq!(servers.len(), 3);
    assert_eq!(servers[gone].severity, Severity::Warning, "{findings:?}");
    assert_eq!((servers[leader].severity, servers[leader].subject.as_ref()), (Severity::Info, Some(&server)));
    let state = &servers[leader].text;
    assert!(state.contains("leader") && state.ends_with("connections") && !state.contains("unknown"), "{state}");
    let versions = with_code(&findings, "version");
    assert_eq!(versions.len(), 2);
    assert!(versions[0].text.starts_with("3."), "{findings:?}");
    let text = |code| with_code(&findings, code)[0].text.clone();
    assert_eq!(text("quorum"), "voting servers: 3, required: 2");
    // With this longest session, an ensemble's tick could be longer than its shortest session implies.
    assert_eq!(text("tick"), "3s");
    assert!(text("shortest-ttl").starts_with("12s;"), "{findings:?}");
    assert!(text("longest-ttl").starts_with("120s;"), "{findings:?}");
    assert_eq!(with_code(&findings, "access")[0].severity, Severity::Warning, "no access warning without a login");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn silent_server_is_a_finding() {
    let zookeeper = ZooKeeper::start(1);
    let endpoint = zookeeper.server(0).endpoint();
    let proxy = Proxy::to(endpoint.rsplit_once(':').unwrap().1.parse().unwrap());
    let servers = vec![endpoint, format!("127.0.0.1:{}", proxy.port())];
    let store = ZkStore::connect(ZkConfig::new(servers, "/app"), &Clock::system()).await.unwrap();
    proxy.hold();
    let findings = diagnosis(&Locks::new(store)).await;
    assert_eq!(with_code(&findings, "server")[1].severity, Severity::Warning, "{findings:?}");
}
