//! Every way from the queue to a grant waits for the holder, and gives a greater token.

use etcd_client::{PutOptions, Txn, TxnOp};
use futures_util::FutureExt as _;
use lock_conformance::steps::grant;
use lock_core::{BreakMode, Claim, LockStore, Share, Space};
use lock_testkit::{Etcd, bounded};

use crate::scene::{
    LONG_TTL, Scene, WRITE, assert_held, candidate, each_waiter, expect_held, holding, job, permit, queueing, release,
    rival_of, trying, waiting,
};

/// How a waiter learns that its predecessor has left.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Notice {
    NextRequest,
    LocalRelease,
    Watch,
}

#[tokio::test]
async fn waiter_stays_out_when_its_predecessor_leaves() {
    for notice in [Notice::NextRequest, Notice::LocalRelease, Notice::Watch] {
        println!("notice: {notice:?}");
        let scene = Scene::new().await;
        let store = if notice == Notice::LocalRelease { &scene.ours } else { &scene.theirs };
        holding(&scene.theirs, trying(Share::Lock)).await;
        let predecessor = waiting(store, queueing(Share::Lock)).await;
        let waiter = waiting(&scene.ours, queueing(Share::Lock)).await;
        leave(&scene, &predecessor, &waiter, notice).await;
        for _ in 0..2 {
            expect_held(&scene.ours, &waiter).await;
        }
    }
}

#[tokio::test]
async fn token_exceeds_that_of_a_holder_which_was_granted_during_the_wait() {
    for notice in [Notice::NextRequest, Notice::LocalRelease, Notice::Watch] {
        for waiter in each_waiter() {
            // Only a lock's exclusive waiters have shortcuts.
            if notice != Notice::NextRequest && waiter.share() != Share::Lock {
                continue;
            }
            let scene = Scene::new().await;
            let store = if notice == Notice::LocalRelease { &scene.ours } else { &scene.theirs };
            let first = holding(store, rival_of(&waiter)).await;
            let second = waiting(store, rival_of(&waiter)).await;
            expect_held(&scene.ours, &waiter).await;
            release(store, &first).await;
            let earlier = grant(&**store, &second).await;
            leave(&scene, &second, &waiter, notice).await;
            let token = grant(&*scene.ours, &waiter).await;
            assert!(token > earlier, "{notice:?}, {waiter:?}: {token:?} came after {earlier:?}");

            expect_held(&scene.theirs, &rival_of(&waiter)).await;
            assert_eq!(grant(&*scene.ours, &waiter).await, token, "{notice:?}, {waiter:?}");
        }
    }
}

async fn leave(scene: &Scene, predecessor: &Claim, waiter: &Claim, notice: Notice) {
    match notice {
        Notice::NextRequest => release(&scene.theirs, predecessor).await,
        Notice::LocalRelease => scene.release_locally(predecessor, waiter).await,
        Notice::Watch => scene.release_remotely(predecessor, waiter).await,
    }
}

#[tokio::test]
async fn waiter_stays_out_after_a_lost_request_or_reply() {
    for is_applied in [false, true] {
        for waiter in each_waiter() {
            let scene = Scene::new().await;
            let holder = holding(&scene.theirs, rival_of(&waiter)).await;
            // An exclusive claim first tries to take a free lock, and one with a long TTL does so on both leases.
            let writes = match waiter.share() {
                Share::Lock if waiter.ttl() == LONG_TTL => 3,
                Share::Lock => 2,
                _ => 1,
            };
            let mut request = scene.ours.request(&waiter);
            let call = scene.relay.hold_last(&vec![WRITE; writes], &mut request).await;
            call.fail();
            if is_applied {
                call.deliver().await;
            }
            assert_held(request.await);
            expect_held(&scene.ours, &waiter).await;
            release(&scene.theirs, &holder).await;
            grant(&*scene.ours, &waiter).await;
        }
    }
}

#[tokio::test]
async fn handover_does_not_count_for_a_later_place_in_the_queue() {
    let scene = Scene::new().await;
    let holder = holding(&scene.ours, trying(Share::Lock)).await;
    let waiter = queueing(Share::Lock);
    let held = expect_held(&scene.ours, &waiter).await;
    let mut wait = scene.ours.wait(&waiter, &held);
    assert!((&mut wait).now_or_never().is_none());
    release(&scene.ours, &holder).await;

    scene.break_holder(Space::Locks, BreakMode::Now).await;
    holding(&scene.theirs, trying(Share::Lock)).await;
    expect_held(&scene.ours, &waiter).await;
    bounded("the wait", wait).await.unwrap();
    expect_held(&scene.ours, &waiter).await;
}

/// Behind more than 32 waiters of its process, a claim is appended without reading the queue.
#[tokio::test]
async fn long_local_queue_admits_nobody_early() {
    let scene = Scene::new().await;
    let holder = holding(&scene.ours, queueing(Share::Lock)).await;
    let mut waiters = Vec::new();
    for _ in 0..35 {
        let waiter = queueing(Share::Lock);
        let held = expect_held(&scene.ours, &waiter).await;
        waiters.push((waiter, held));
    }
    let mut waits: Vec<_> = waiters.iter().map(|(waiter, held)| scene.ours.wait(waiter, held)).collect();
    for wait in &mut waits {
        _ = wait.now_or_never();
    }

    // The process does not know that its last waiter is gone.
    let last = scene.queue(Space::Locks).await.pop().unwrap();
    scene.client.kv_client().delete(last.key(), None).await.unwrap();
    let _appended = waiting(&scene.ours, queueing(Share::Lock)).await;

    scene.break_holder(Space::Locks, BreakMode::Revoke).await;
    expect_held(&scene.ours, &holder).await;
    assert!(scene.holder(Space::Locks).await.vacant, "the revoked holder took its key back");

    expect_late_copy_rejected(&scene, &queueing(Share::Lock), 1).await;
}

/// Delays the last of a request's first `writes` until its claim was released, and its session was renewed.
async fn expect_late_copy_rejected(scene: &Scene, claim: &Claim, writes: usize) {
    let length = scene.queue(claim.share().space()).await.len();
    let mut request = scene.ours.request(claim);
    let late = scene.relay.hold_last(&vec![WRITE; writes], &mut request).await;
    late.fail();
    request.await.unwrap();
    release(&scene.ours, claim).await;
    for _ in 0..2 {
        scene.renew_session(claim.ttl()).await;
    }
    late.deliver().await;
    assert_eq!(scene.queue(claim.share().space()).await.len(), length, "{claim:?} left a key");
}

#[tokio::test]
async fn late_copy_of_a_request_takes_neither_the_name_nor_a_place() {
    for (share, writes_to_queue) in [(Share::Lock, 2), (Share::Read, 1), (permit(1), 1)] {
        let scene = Scene::new().await;
        expect_late_copy_rejected(&scene, &queueing(share), 1).await;
        let waiter = queueing(share);
        holding(&scene.theirs, rival_of(&waiter)).await;
        expect_late_copy_rejected(&scene, &waiter, writes_to_queue).await;
    }
}

/// A lock's key sorts before the readers' keys, and a leader's after them.
#[tokio::test]
async fn reader_waits_for_a_lock_or_leader_even_after_its_revocation() {
    for holder in [trying(Share::Lock), candidate()] {
        let scene = Scene::new().await;
        grant(&*scene.theirs, &holder).await;
        expect_held(&scene.ours, &trying(Share::Read)).await;
        let reader = waiting(&scene.ours, queueing(Share::Read)).await;
        scene.break_holder(Space::Locks, BreakMode::Revoke).await;
        expect_held(&scene.ours, &reader).await;
    }
}

#[tokio::test]
async fn smallest_limit_counts_in_every_position() {
    for (holders, limit) in [([2, 10], 10), ([10, 2], 10), ([10, 10], 2)] {
        let scene = Scene::new().await;
        for limit in holders {
            holding(&scene.theirs, trying(permit(limit))).await;
        }
        expect_held(&scene.ours, &trying(permit(limit))).await;
        // The first request and the later ones read different keys.
        let waiter = waiting(&scene.ours, queueing(permit(limit))).await;
        expect_held(&scene.ours, &waiter).await;
    }
}

#[tokio::test]
async fn permit_waits_for_the_key_of_another_program() {
    let scene = Scene::new().await;
    let lease = scene.client.lease_client().grant(600, None).await.unwrap().id();
    let key = format!("{}%permits/job/{lease:x}", scene.prefix);
    scene.client.kv_client().put(key, "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    expect_held(&scene.ours, &queueing(permit(5))).await;
}

#[tokio::test]
async fn key_of_the_adjacent_revision_is_counted() {
    // On the shared server, other tests would write in between.
    let etcd = Etcd::start(1);
    for waiter in each_waiter() {
        let scene = Scene::on(&etcd).await;
        holding(&scene.theirs, rival_of(&waiter)).await;
        for _ in 0..2 {
            expect_held(&scene.ours, &waiter).await;
        }
    }

    // A release that changes nothing wakes the waiter, which then has to search for its predecessor.
    let scene = Scene::on(&etcd).await;
    let holder = holding(&scene.ours, trying(Share::Lock)).await;
    let waiter = queueing(Share::Lock);
    let held = expect_held(&scene.ours, &waiter).await;
    scene.break_holder(Space::Locks, BreakMode::Revoke).await;
    let mut wait = scene.ours.wait(&waiter, &held);
    scene.open_watch(&mut wait).await;
    release(&scene.ours, &holder).await;
    bounded("the wait", wait).await.unwrap();
    expect_held(&scene.ours, &waiter).await;

    // A try has seen room, which others fill before it writes.
    for limit in [2, 3] {
        let scene = Scene::on(&etcd).await;
        holding(&scene.theirs, trying(permit(limit))).await;
        let overtaken = trying(permit(limit));
        let mut request = scene.ours.request(&overtaken);
        let write = scene.relay.hold_last(&[WRITE, WRITE], &mut request).await;
        for _ in 1..limit {
            holding(&scene.theirs, trying(permit(limit))).await;
        }
        write.deliver().await;
        assert_held(request.await);
        assert_eq!(scene.queue(Space::Permits).await.len(), limit as usize, "the refused try left its key");
    }
}

/// A waiter reads at most 4,096 of the keys ahead.
#[tokio::test]
async fn permit_waits_for_more_holders_than_it_can_count() {
    const LIMIT: u32 = 4_101;
    // These keys would slow the listings of other tests.
    let etcd = Etcd::start(1);
    let scene = Scene::on(&etcd).await;
    holding(&scene.theirs, Claim::new(job(), LONG_TTL).with_share(permit(LIMIT))).await;
    let first = scene.queue(Space::Permits).await.remove(0);
    let copy = |number| {
        let key = format!("{}-{number}", first.key_str().unwrap());
        TxnOp::put(key, first.value(), Some(PutOptions::new().with_lease(first.lease())))
    };
    let copies: Vec<_> = (1..LIMIT).map(copy).collect();
    for copies in copies.chunks(100) {
        scene.client.kv_client().txn(Txn::new().and_then(copies)).await.unwrap();
    }
    let waiter = waiting(&scene.ours, queueing(permit(LIMIT))).await;
    expect_held(&scene.ours, &waiter).await;
}
