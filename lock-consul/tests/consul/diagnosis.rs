//! The diagnosis of a datacenter.

use std::time::Duration;

use lock_core::{Finding, LockStore, Locks, Severity};
use lock_testkit::{Consul, WAIT_TIMEOUT};

use crate::fixture::store;

fn with_code<'a>(findings: &'a [Finding], code: &str) -> Vec<&'a Finding> {
    findings.iter().filter(|finding| finding.code == code).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_agent_is_no_weakness() {
    let consul = Consul::start(1);
    let client = consul.start_client("client");
    let endpoints = vec![consul.server(0).endpoint(), client.endpoint()];
    let findings = store(endpoints).await.diagnose().await.unwrap();
    let leaving: Vec<_> = with_code(&findings, "leaving").iter().map(|finding| finding.severity).collect();
    assert_eq!(leaving, [Severity::Info], "{findings:?}");
    assert_eq!(with_code(&findings, "shortest-ttl")[0].severity, Severity::Info);
    assert!(with_code(&findings, "shortest-ttl")[0].text.starts_with("100ms"), "{findings:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_datacenter_without_a_quorum_is_an_error_and_its_agents_are_still_looked_at() {
    let mut consul = Consul::start(3);
    let store = store(consul.endpoints()).await;
    for server in [1, 2] {
        consul.server_mut(server).kill();
    }
    let locks = Locks::builder(store).build();
    // The server that is left goes on naming a leader until it misses the heartbeats.
    let noticed = async {
        loop {
            match locks.diagnose().await {
                Ok(findings) if with_code(&findings, "shortest-ttl")[0].severity == Severity::Error => return findings,
                Ok(_) => {}
                // The server that is left may be too busy to answer in time.
                Err(error) => assert!(error.is_retryable(), "{error:?}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let findings = tokio::time::timeout(WAIT_TIMEOUT, noticed).await.expect("a missing leader is an error");
    let endpoints: Vec<_> = with_code(&findings, "endpoint").iter().map(|finding| finding.severity).collect();
    assert_eq!(endpoints, [Severity::Info, Severity::Warning, Severity::Warning], "{findings:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_realm_whose_mark_is_gone_is_an_error() {
    let consul = Consul::start(1);
    let store = store(consul.endpoints()).await;
    assert_eq!(with_code(&store.diagnose().await.unwrap(), "realm")[0].severity, Severity::Info);
    consul.server(0).http("DELETE", "/v1/kv/%25realm", "").unwrap();
    assert_eq!(with_code(&store.diagnose().await.unwrap(), "realm")[0].severity, Severity::Error);
}
