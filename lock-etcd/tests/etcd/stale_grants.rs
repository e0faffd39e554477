//! Grants from data that is no longer current: a member that is cut off, or a reply that is processed late.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_conformance::steps::{grant, name};
use lock_core::{Attempt, BreakMode, Claim, Contention, LockStore, Space};
use lock_etcd::EtcdStore;
use lock_testkit::{Etcd, bounded, equal, eventually};

use crate::fixture::{keys, locks_on, non_retrying_store, secs, shared_server, store, unique_name};

const TTL: Duration = secs(60);

async fn enqueue(store: &EtcdStore) -> (Claim, Contention) {
    let claim = Claim::queueing(name("job"), TTL);
    let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("the lock was free") };
    (claim, held)
}

/// Releases the `predecessor` once the waiter's watch is open, and waits until the watch has reported that.
async fn see_release(ours: &EtcdStore, waiter: &Claim, held: &Contention, theirs: &EtcdStore, predecessor: &Claim) {
    let mut waiting = ours.wait(waiter, held);
    assert!(tokio::time::timeout(secs(1), &mut waiting).await.is_err(), "the wait ended before the release");
    theirs.release(predecessor, Duration::ZERO).await.unwrap();
    bounded("the wait", waiting).await.unwrap();
}

/// The endpoints of a cluster with a follower first, and that follower's index.
fn follower_first(etcd: &Etcd) -> (Vec<String>, usize) {
    let follower = (etcd.leader() + 1) % 3;
    let mut endpoints = etcd.endpoints();
    endpoints.rotate_left(follower);
    (endpoints, follower)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn waiter_is_granted_if_its_member_is_cut_off_after_the_release() {
    let etcd = Etcd::start_linked(3);
    let (endpoints, follower) = follower_first(&etcd);
    let theirs = non_retrying_store(endpoints[1..].to_vec()).await;
    let ours = store(endpoints).await;
    let holder = Claim::new(name("job"), TTL);
    let earlier = grant(&*theirs, &holder).await;
    let (waiter, held) = enqueue(&ours).await;
    see_release(&ours, &waiter, &held, &theirs, &holder).await;
    etcd.isolate(follower);
    // The member grants until it notices that it has no leader. From then on, the read fails over.
    let token = grant(&*ours, &waiter).await;
    assert!(token > earlier);
    let newcomer = theirs.request(&Claim::new(name("job"), TTL)).await.unwrap();
    assert!(matches!(newcomer, Attempt::Held(_)), "{newcomer:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn refusal_of_a_cut_off_member_is_not_believed() {
    let etcd = Etcd::start_linked(3);
    let (endpoints, follower) = follower_first(&etcd);
    let theirs = non_retrying_store(endpoints[1..].to_vec()).await;
    let ours = store(endpoints).await;
    let holder = Claim::new(name("job"), TTL);
    let earlier = grant(&*theirs, &holder).await;
    let (impatient, _) = enqueue(&theirs).await;
    let (waiter, held) = enqueue(&ours).await;
    see_release(&ours, &waiter, &held, &theirs, &impatient).await;
    etcd.isolate(follower);
    theirs.release(&holder, Duration::ZERO).await.unwrap();
    assert!(grant(&*ours, &waiter).await > earlier);
}

#[tokio::test(flavor = "multi_thread")]
async fn grant_that_was_revoked_before_a_renewal_is_not_returned() {
    let (etcd, job) = (shared_server(), unique_name("revoked-early"));
    let (ours, operator) = (non_retrying_store(etcd.endpoints()).await, non_retrying_store(etcd.endpoints()).await);
    let on_same_session = locks_on(&ours, TTL).lock(unique_name("same-session")).acquire().await.unwrap();

    // The request is sent at its first poll, and is not polled again until the session was renewed.
    let claim = Claim::new(job.clone(), TTL);
    let mut request = pin!(ours.request(&claim));
    assert!(request.as_mut().now_or_never().is_none());
    eventually("the key", async || equal(keys(etcd, job.as_str()).len(), 1)).await;
    let seen = operator.inspect(&job, Space::Locks).await.unwrap().remove(0);
    operator.break_lock(&job, &seen, BreakMode::Revoke).await.unwrap().unwrap();
    on_same_session.renew().await.unwrap();

    // The session is now valid for longer than the name stays blocked.
    let attempt = request.await.unwrap();
    assert!(matches!(attempt, Attempt::Held(_)), "{attempt:?}");
}
