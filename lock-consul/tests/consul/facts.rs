//! A guarantee needs evidence, and a failed probe never prevents locking.

use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Evidence, Fact, Fault, Finding, Guarantees, LockStore as _, Locks, Result, Severity};
use lock_testkit::{Consul, ConsulServer, until};

use crate::fixture::{FIRST_RELEASE_PRIVILEGES, locks_at, open, secs, shared_server, store, unique_name};
use crate::privileges;
use crate::relay::{Relay, response};

const PROBES: [&str; 6] =
    ["/v1/agent/self", "/v1/agent/members", "/v1/status/peers", "/v1/operator/", "/v1/catalog/", "/v1/"];

async fn finding(locks: &Locks, code: &str) -> Finding {
    locks.diagnose().await.unwrap().into_iter().find(|finding| finding.code == code).expect(code)
}

/// Checks each failure of each probe, and returns the guarantees when all succeed.
async fn deny_each_probe(agent: &ConsulServer) -> Guarantees {
    let best = locks_at(&agent.endpoint()).await.guarantees();
    for (probe, status) in PROBES.into_iter().flat_map(|probe| [403, 404, 502].map(|status| (probe, status))) {
        let relay = Relay::to(agent, move |request| {
            let is_needed = request.line.contains("/v1/txn") || request.line.contains("/v1/session/");
            if request.line.contains(probe) && !is_needed { response(status, "no") } else { request.forward() }
        });
        let locks = locks_at(&relay.endpoint).await;
        assert_eq!(best.shortfalls(&locks.guarantees()), [], "{probe} {status}");
        assert!(probe != "/v1/" || locks.for_correctness().is_err(), "accepted without any evidence");
        locks.lock(unique_name("probed")).wait(secs(60)).acquire().await.unwrap().release().await.unwrap();
    }
    best
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_probe_adds_no_guarantee_and_allows_locking() {
    assert_eq!(deny_each_probe(shared_server().server(0)).await.shortfalls(&Guarantees::FOR_CORRECTNESS), []);
    let in_memory = Consul::start_in_memory();
    assert_ne!(deny_each_probe(in_memory.server(0)).await.shortfalls(&Guarantees::FOR_CORRECTNESS), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn privilege_is_advised_only_after_a_denial() {
    for status in [403, 404, 502] {
        let relay = Relay::to(shared_server().server(0), move |request| {
            let is_needed = request.line.contains("/v1/txn") || request.line.contains("/v1/session/");
            if is_needed { request.forward() } else { response(status, "no") }
        });
        let mut findings: Vec<_> =
            store(vec![relay.endpoint.clone()]).await.facts().iter().map(Fact::finding).collect();
        // A diagnosis needs one agent that answers.
        let both = store(vec![shared_server().server(0).endpoint(), relay.endpoint]).await;
        findings.extend(both.diagnose().await.unwrap().into_iter().rfind(|finding| finding.code == "version"));
        for code in ["leaving", "persistence", "quorum", "version"] {
            let text = &findings.iter().find(|finding| finding.code == code).expect(code).text;
            assert_eq!(text.contains(":read") || text.contains(":write"), status == 403, "{status}: {text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_probe_is_a_temporary_error() {
    for probe in ["/v1/agent/", "/v1/catalog/"] {
        let relay = Relay::to(shared_server().server(0), move |request| {
            if request.line.contains(probe) { response(500, "No cluster leader") } else { request.forward() }
        });
        let error = open(&format!("consul://{}", relay.endpoint)).await.expect_err(probe);
        assert!(error.is_retryable(), "{probe}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn durability_that_cannot_be_probed_can_be_declared() -> Result<()> {
    let server = shared_server().server(0);
    let relay = Relay::to(server, |request| {
        if request.line.contains("/v1/agent/") { response(403, "Permission denied") } else { request.forward() }
    });
    let unknown = locks_at(&relay.endpoint).await;
    assert!(unknown.for_correctness().unwrap_err().to_string().contains("durable=true"));
    assert_eq!(finding(&unknown, "persistence").await.evidence, Some(Evidence::Unknown));
    let declared = locks_at(&format!("{}?durable=true", relay.endpoint)).await;
    declared.for_correctness()?;
    assert_eq!(finding(&declared, "persistence").await.evidence, Some(Evidence::Declared));
    assert!(locks_at(&format!("{}?durable=false", server.endpoint())).await.for_correctness().is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn probe_is_retried_for_a_newly_issued_token() -> Result<()> {
    let is_first = AtomicBool::new(true);
    let relay = Relay::to(shared_server().server(0), move |request| {
        match request.line.contains("/v1/agent/self") && is_first.swap(false, Ordering::SeqCst) {
            true => response(403, "ACL not found"),
            false => request.forward(),
        }
    });
    locks_at(&relay.endpoint).await.for_correctness().map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_count_proves_neither_durability_nor_quorum() {
    let consul = Consul::start_in_memory();
    let relay = Relay::to(consul.server(0), |request| match request.line.contains("/v1/status/peers") {
        true => response(200, r#"["10.0.0.1:8300","10.0.0.2:8300","10.0.0.3:8300"]"#),
        false => request.forward(),
    });
    let locks = locks_at(&relay.endpoint).await;
    assert!(locks.for_correctness().is_err());
    let declared = locks_at(&format!("{}?durable=true", relay.endpoint)).await;
    assert!(!declared.guarantees().records_survive.contains(Fault::MinorityLoss.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn token_of_another_namespace_is_reported() {
    let server = shared_server().server(0);
    let relay = Relay::to(server, |request| match request.line.contains("/v1/acl/token/self") {
        true => response(200, r#"{"Namespace":"billing","Partition":"default"}"#),
        false => request.forward(),
    });
    let found = finding(&locks_at(&relay.endpoint).await, "namespace").await;
    assert!(found.severity == Severity::Warning && found.text.contains("billing"), "{found}");
    assert_eq!(finding(&locks_at(&server.endpoint()).await, "namespace").await.severity, Severity::Info);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn documented_privileges_suffice_through_a_client_agent() {
    let consul = Consul::start_with_acl(3);
    let client = consul.start_client("client");
    let locks =
        async |rules: &str| locks_at(&format!("{}@{}/app", consul.create_token(rules), client.endpoint())).await;
    let documented = locks(&privileges::documented()).await;
    let findings = documented.diagnose().await.unwrap();
    assert!(findings.iter().all(|finding| finding.severity == Severity::Info), "{findings:?}");
    assert_eq!(documented.guarantees().records_survive, Guarantees::of_consensus(3).records_survive);
    let first = locks(FIRST_RELEASE_PRIVILEGES).await;
    for code in ["persistence", "quorum"] {
        assert_eq!(finding(&first, code).await.evidence, Some(Evidence::Unknown), "{code}");
    }
    first.lock("job").acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_are_in_the_named_datacenter() -> Result<()> {
    let (near, far) = (Consul::start(2), Consul::start_with(1, r#""datacenter": "far","#));
    near.federate(&far);
    // No node of the other datacenter has this server's name.
    let (server, client) = (near.server(1), near.start_client("client"));
    for agent in [server, &client] {
        until("a path", || agent.http("GET", "/v1/kv/none?dc=far", "").filter(|(status, _)| *status == 404));
    }
    let ours = locks_at(&format!("{},{}/app?dc=far", client.endpoint(), server.endpoint())).await;
    let guard = ours.lock("job").wait(secs(10)).acquire().await?;
    guard.renew().await?;
    assert!(locks_at(&format!("{}/app", far.endpoints()[0])).await.lock("job").try_acquire().await?.is_none());
    // The disks of the near servers say nothing about the far one.
    assert!(locks_at(&format!("{}/app?dc=far", server.endpoint())).await.for_correctness().is_err());

    let through_client = locks_at(&format!("{}/app?dc=far", client.endpoint())).await;
    assert_eq!(through_client.inspect("job").await?.len(), 1);
    assert_eq!(finding(&through_client, "shortest-ttl").await.severity, Severity::Error);
    Ok(())
}
