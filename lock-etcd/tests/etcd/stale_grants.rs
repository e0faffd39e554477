//! Grants from data that is no longer current: a member that is cut off, or a reply that is processed late.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_conformance::steps::{grant, name};
use lock_core::{Attempt, BreakMode, Claim, Contention, LockStore, Share, Space};
use lock_etcd::EtcdStore;
use lock_testkit::{Etcd, Proxy, Server as _, bounded, equal, eventually};

use crate::fixture::{keys, locks_on, non_retrying_locks, non_retrying_store, secs, shared_server, store, unique_name};
use crate::scene::{
    ANY_CALL, RENEWAL, Scene, TTL, WRITE, assert_held, expect_held, holding, job, queueing, release, trying, waiting,
};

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
    let proxy = Proxy::to(etcd.ports()[0]);
    let ours = non_retrying_store(vec![format!("127.0.0.1:{}", proxy.port())]).await;
    let operator = non_retrying_store(etcd.endpoints()).await;
    let on_same_session = locks_on(&ours, TTL).lock(unique_name("same-session")).acquire().await.unwrap();

    // The request is sent at its first poll, and is not polled again until the session was renewed.
    let claim = Claim::new(job.clone(), TTL);
    let mut request = pin!(ours.request(&claim));
    // Otherwise the reply could arrive within this poll.
    proxy.hold_replies();
    assert!(request.as_mut().now_or_never().is_none());
    proxy.forward();
    eventually("the key", async || equal(keys(etcd, job.as_str()).len(), 1)).await;
    let seen = operator.inspect(&job, Space::Locks).await.unwrap().remove(0);
    operator.break_lock(&job, &seen, BreakMode::Revoke).await.unwrap().unwrap();
    on_same_session.renew().await.unwrap();

    // The session is now valid for longer than the name stays blocked.
    let attempt = request.await.unwrap();
    assert!(matches!(attempt, Attempt::Held(_)), "{attempt:?}");
}

#[tokio::test]
async fn grant_that_was_revoked_is_not_returned_during_a_renewal() {
    for was_granted_before in [false, true] {
        let scene = Scene::new().await;
        let on_same_session = non_retrying_locks(&scene.ours, TTL).lock("other").acquire().await.unwrap();
        let claim = trying(Share::Lock);
        if was_granted_before {
            grant(&*scene.ours, &claim).await;
            scene.break_holder(Space::Locks, BreakMode::Now).await;
        }
        let mut request = scene.ours.request(&claim);
        scene.relay.hold(WRITE, &mut request).await.deliver().await;
        scene.break_holder(Space::Locks, BreakMode::Revoke).await;

        let mut renewal = pin!(on_same_session.renew());
        let _unfinished = scene.relay.hold(RENEWAL, &mut renewal).await;
        assert_held(request.await);
    }
}

#[tokio::test]
async fn handover_that_was_revoked_before_a_renewal_is_not_a_grant() {
    let scene = Scene::new().await;
    let holder = holding(&scene.ours, trying(Share::Lock)).await;
    let waiter = queueing(Share::Lock);
    scene.release_locally(&holder, &waiter).await;
    scene.break_holder(Space::Locks, BreakMode::Revoke).await;
    scene.renew_session(TTL).await;
    expect_held(&scene.ours, &waiter).await;
}

/// A restored backup answers as a member does that is far behind, and needs no partition.
#[tokio::test]
async fn old_data_with_an_earlier_key_of_the_claim_is_not_a_grant() {
    let mut etcd = Etcd::start(1);
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    let scene = Scene::on(&etcd).await;
    let claim = holding(&scene.ours, queueing(Share::Lock)).await;
    etcd.back_up(&backup);

    scene.break_holder(Space::Locks, BreakMode::Now).await;
    holding(&scene.theirs, trying(Share::Lock)).await;
    let predecessor = waiting(&scene.theirs, queueing(Share::Lock)).await;
    scene.release_remotely(&predecessor, &claim).await;
    etcd.restore(&backup, Etcd::DEFAULT_CLUSTER_TOKEN);
    let attempt = scene.ours.request(&claim).await;
    assert!(attempt.is_err(), "{attempt:?}");
}

/// A fixed guard counts from its request, so that request must see every earlier revocation.
#[tokio::test]
async fn old_data_from_before_a_revocation_grants_no_fixed_lease() {
    let mut etcd = Etcd::start(1);
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    let scene = Scene::on(&etcd).await;
    let holder = holding(&scene.theirs, trying(Share::Lock)).await;
    let mut waiter = pin!(non_retrying_locks(&scene.ours, TTL).lock(job()).fixed().acquire());
    scene.relay.hold_last(&[WRITE, WRITE], &mut waiter).await.deliver().await;
    scene.open_watch(&mut waiter).await;
    release(&scene.theirs, &holder).await;
    etcd.back_up(&backup);

    scene.break_holder(Space::Locks, BreakMode::Revoke).await;
    // The waiter has renewed its lease. Its read is lost, and is repeated on the old data.
    scene.relay.hold_last(&[RENEWAL, ANY_CALL], &mut waiter).await;
    etcd.restore(&backup, Etcd::DEFAULT_CLUSTER_TOKEN);
    let guard = bounded("the waiter's result", waiter).await;
    assert!(guard.is_err(), "{guard:?}");
}

#[tokio::test]
async fn fixed_waiter_is_not_granted_a_handover_that_was_revoked() {
    let scene = Scene::new().await;
    let holder = holding(&scene.ours, trying(Share::Lock)).await;
    let mut waiter = pin!(non_retrying_locks(&scene.ours, TTL).lock(job()).fixed().acquire());
    // The waiter tries, queues, and opens its watch. It is not polled again until after the revocation.
    scene.relay.hold_last(&[WRITE, WRITE, ANY_CALL], &mut waiter).await;
    release(&scene.ours, &holder).await;
    scene.break_holder(Space::Locks, BreakMode::Revoke).await;

    // A guard would count from now, and so outlast the block. The waiter has to queue again instead.
    if let Err(guard) = scene.relay.try_hold(&[WRITE], waiter).await {
        panic!("the revoked waiter got {guard:?}");
    }
}
