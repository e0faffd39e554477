//! The facts from which the guarantees derive.

use std::sync::Arc;

use lock_core::{Clock, Driver, ErrorKind, Evidence, Fault, Guarantees, LockStore, Locks, Registry, Result, Severity};
use lock_etcd::EtcdDriver;
use lock_testkit::Etcd;

use crate::fixture::{ctl, shared_server, unique_name};

async fn open(url: &str) -> Result<Arc<dyn LockStore>> {
    Registry::new().with(EtcdDriver).open(&url.parse()?, &Clock::system()).await
}

async fn evidence(store: &dyn LockStore, code: &str) -> (Option<Evidence>, Severity) {
    let finding = store.diagnose().await.unwrap().into_iter().find(|finding| finding.code == code).unwrap();
    (finding.evidence, finding.severity)
}

#[tokio::test(flavor = "multi_thread")]
async fn durability_can_be_declared() {
    let url = format!("etcd://{}/facts?response_timeout=20s", shared_server().endpoints()[0]);
    let volatile = open(&format!("{url}&durable=false")).await.unwrap();
    assert!(!volatile.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    assert!(volatile.facts().iter().any(|fact| !fact.holds() && fact.reason.contains("durable=false")));
    assert_eq!(evidence(&*volatile, "sync").await, (Some(Evidence::Refuted), Severity::Warning));
    assert_eq!(evidence(&*volatile, "guarantees").await.1, Severity::Info);

    let durable = open(&format!("{url}&durable=true")).await.unwrap();
    assert_eq!(durable.guarantees(), open(&url).await.unwrap().guarantees());
    assert_eq!(evidence(&*durable, "sync").await, (Some(Evidence::Declared), Severity::Info));
    assert_eq!(open(&format!("{url}&durable=no")).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
}

#[tokio::test(flavor = "multi_thread")]
async fn unsynced_member_weakens_the_diagnosed_guarantees() {
    let etcd = Etcd::start_with(1, &["--unsafe-no-fsync"]);
    let store = open(&format!("etcd://{}?response_timeout=20s", etcd.endpoints()[0])).await.unwrap();
    assert_eq!(evidence(&*store, "sync").await, (Some(Evidence::Refuted), Severity::Error));
    assert_eq!(evidence(&*store, "guarantees").await.1, Severity::Error);
}

/// A proxy hides both probes: the member list, and each member's metrics.
#[tokio::test(flavor = "multi_thread")]
async fn hidden_probes_neither_add_guarantees_nor_prevent_locking() {
    let etcd = shared_server();
    let proxy = etcd.start_grpc_proxy(&[]);
    let direct = open(&format!("etcd://{}?response_timeout=20s", etcd.endpoints()[0])).await.unwrap();
    let hidden = open(&format!("etcd://{}?response_timeout=20s", proxy.endpoint())).await.unwrap();
    assert!(direct.guarantees().shortfalls(&hidden.guarantees()).is_empty());
    assert!(!hidden.guarantees().records_survive.contains(Fault::MinorityLoss.into()));
    for (code, expected) in [("quorum", Some(Evidence::Unknown)), ("sync", None)] {
        assert_eq!(evidence(&*direct, code).await.0, Some(Evidence::Confirmed), "{code}");
        assert_eq!(evidence(&*hidden, code).await.0, expected, "{code}");
    }
    Locks::builder_of(hidden).build().lock(unique_name("facts")).acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn run_records_and_stretched_holds_are_declared() {
    let store = open(&format!("etcd://{}/facts?response_timeout=20s", shared_server().endpoints()[0])).await.unwrap();
    for guarantees in [store.guarantees(), EtcdDriver.kind().at_best] {
        assert!(guarantees.run_records && guarantees.limits.stretches_hold, "{guarantees:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn learner_does_not_count_as_a_voter() {
    let etcd = Etcd::start(1);
    let url = format!("etcd://{}?response_timeout=20s", etcd.endpoints()[0]);
    let facts = async || open(&url).await.unwrap().facts().into_iter().map(|fact| fact.reason).collect::<Vec<_>>();
    let before = facts().await;
    // The learner need not run, so this listener only reserves its port.
    let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    ctl(&etcd, &format!("member add learner --learner --peer-urls http://{}", peer.local_addr().unwrap()));
    assert_eq!(facts().await, before);
}
