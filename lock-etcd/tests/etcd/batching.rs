//! Batching of concurrent requests and releases.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use lock_core::{Attempt, Claim, ErrorKind, LockStore, ReleaseOutcome};
use lock_etcd::EtcdStore;
use lock_testkit::{Etcd, bounded};

use crate::fixture::{non_retrying_store, secs, shared_server, unique_name};

/// A store with an open session for this TTL.
async fn store_with_session(etcd: &Etcd, ttl: Duration) -> Arc<EtcdStore> {
    let store = non_retrying_store(etcd.endpoints()).await;
    assert!(is_granted(&store, &Claim::new(unique_name("session"), ttl)).await);
    store
}

async fn is_granted(store: &EtcdStore, claim: &Claim) -> bool {
    matches!(store.request(claim).await.unwrap(), Attempt::Granted(_))
}

fn claims(count: usize, ttl: Duration) -> Vec<Claim> {
    (0..count).map(|_| Claim::new(unique_name("together"), ttl)).collect()
}

/// The create revisions of the keys of a name.
fn create_revisions(etcd: &Etcd, name: &str) -> Vec<u64> {
    let output = etcd.etcdctl().args(["get", "--prefix", "-w", "json"]).arg(format!("{name}/")).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let number = |text: &str| text.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap();
    text.split("\"create_revision\":").skip(1).map(number).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_share_proposals() {
    const COUNT: usize = 400;
    let etcd = Etcd::start(1);
    let (store, claims) = (store_with_session(&etcd, secs(60)).await, claims(COUNT, secs(60)));
    let before = etcd.committed_proposals();
    let granted = bounded("the grants", join_all(claims.iter().map(|claim| is_granted(&store, claim)))).await;
    assert!(granted.into_iter().all(|granted| granted));
    let requests = etcd.committed_proposals() - before;
    let released = join_all(claims.iter().map(|claim| store.release(claim, Duration::ZERO)));
    for released in bounded("the releases", released).await {
        assert_eq!(released.unwrap(), ReleaseOutcome::Held);
    }
    let releases = etcd.committed_proposals() - before - requests;
    assert!(requests.max(releases) * 4 < COUNT as u64, "{requests} and {releases} proposals");
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_session_does_not_fail_its_batch() {
    let etcd = shared_server();
    let (live, gone) = (secs(60), secs(61));
    let store = store_with_session(etcd, live).await;
    let lost = Claim::new(unique_name("lost"), gone);
    assert!(is_granted(&store, &lost).await);
    let lease = crate::fixture::lease_of(etcd, lost.name().as_str());
    assert!(etcd.etcdctl().args(["lease", "revoke", &lease]).status().unwrap().success());
    let claims = [claims(20, live), claims(1, gone), claims(20, live)].concat();
    let session = |attempt: lock_core::Result<Attempt>| match attempt.unwrap() {
        Attempt::Granted(lease) => lease.session.unwrap(),
        Attempt::Held(held) => panic!("{held:?}"),
    };
    let attempts = bounded("the grants", join_all(claims.iter().map(|claim| store.request(claim)))).await;
    let sessions: Vec<_> = attempts.into_iter().map(session).collect();
    assert!(sessions.iter().all(|session| session.is_valid()));
    assert!(sessions[..20].iter().chain(&sessions[21..]).all(|session| *session == sessions[0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_request_does_not_fail_its_batch() {
    let store = store_with_session(shared_server(), secs(60)).await;
    // etcd rejects the first size after decoding the request, and the second before.
    for bytes in [1_700_000, 3_000_000] {
        let mut claims = claims(41, secs(60));
        claims[20] = Claim::new(unique_name("large"), secs(60)).with_value(vec![b'x'; bytes]);
        let mut attempts = join_all(claims.iter().map(|claim| store.request(claim))).await;
        let refused = attempts.remove(20).unwrap_err();
        assert_eq!((refused.kind(), refused.may_have_taken_effect()), (ErrorKind::Protocol, false), "{refused}");
        assert!(attempts.into_iter().all(|attempt| matches!(attempt.unwrap(), Attempt::Granted(_))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_for_one_name_are_never_batched_together() {
    const COUNT: usize = 100;
    let (etcd, name) = (shared_server(), unique_name("one-name"));
    let store = store_with_session(etcd, secs(60)).await;
    let others = claims(COUNT, secs(60));
    let rivals: Vec<_> = (0..COUNT).map(|_| Claim::queueing(name.clone(), secs(60))).collect();
    let mixed = others.iter().zip(&rivals).flat_map(|(other, rival)| [other, rival]);
    let granted = bounded("the answers", join_all(mixed.map(|claim| is_granted(&store, claim)))).await;
    assert_eq!(granted.iter().step_by(2).filter(|granted| **granted).count(), COUNT, "grants for distinct names");
    assert_eq!(
        granted.iter().skip(1).step_by(2).filter(|granted| **granted).count(),
        1,
        "grants for the contended name"
    );
    let places = create_revisions(etcd, name.as_str());
    assert_eq!((places.len(), places.iter().collect::<BTreeSet<_>>().len()), (COUNT, COUNT), "{places:?}");
    for released in join_all(rivals.iter().map(|claim| store.release(claim, Duration::ZERO))).await {
        released.unwrap();
    }
    assert_eq!(create_revisions(etcd, name.as_str()), [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unpolled_callers_do_not_delay_others() {
    let store = store_with_session(shared_server(), secs(60)).await;
    let (stopped, others) = (claims(20, secs(60)), claims(20, secs(60)));
    let mut unpolled: Vec<_> = stopped.iter().map(|claim| Box::pin(store.request(claim))).collect();
    // The first requests may complete before the last are sent.
    unpolled.retain_mut(|request| request.as_mut().now_or_never().is_none());
    assert!(!unpolled.is_empty());
    for other in &others {
        assert!(bounded("a grant", is_granted(&store, other)).await);
    }
    for request in unpolled {
        assert!(matches!(bounded("the resumed request", request).await.unwrap(), Attempt::Granted(_)));
    }
}
