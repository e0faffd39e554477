//! Writes that reach etcd after the state that they were made for has changed.

use std::future::pending;

use etcd_client::PutOptions;
use lock_conformance::steps::grant;
use lock_core::{Attempt, BreakMode, Claim, Converter, LockStore, Publisher, Share, Space};

use crate::fixture::non_retrying_locks;
use crate::scene::{
    ANY_CALL, LONG_TTL, Scene, TTL, WRITE, assert_held, candidate, convert, expect_held, holding, job, permit,
    queueing, release, trying, waiting,
};

/// Brings our claim to the head of the queue, without telling it.
async fn admit(scene: &Scene, claim: Claim) -> Claim {
    let holder = holding(&scene.theirs, trying(Share::Lock)).await;
    expect_held(&scene.ours, &claim).await;
    release(&scene.theirs, &holder).await;
    claim
}

async fn expect_blocked_for_long(scene: &Scene) {
    let remaining = scene.holder(Space::Locks).await.remaining;
    assert!(remaining > Some(TTL), "the name is blocked for only {remaining:?}");
}

#[tokio::test]
async fn late_promotion_does_not_undo_a_break() {
    for mode in [BreakMode::Revoke, BreakMode::Now] {
        let scene = Scene::new().await;
        let waiter = admit(&scene, Claim::queueing(job(), LONG_TTL)).await;
        let mut request = scene.ours.request(&waiter);
        let promotion = scene.relay.hold(WRITE, &mut request).await;
        scene.theirs.request(&queueing(Share::Lock)).await.unwrap();
        scene.break_holder(Space::Locks, mode).await;
        promotion.deliver().await;
        assert_held(request.await);
        assert_eq!(scene.holder(Space::Locks).await.vacant, mode == BreakMode::Revoke);
    }
}

#[tokio::test]
async fn lost_promotion_is_repeated_before_the_grant() {
    let scene = Scene::new().await;
    let waiter = admit(&scene, Claim::queueing(job(), LONG_TTL)).await;
    scene.relay.hold(WRITE, scene.ours.request(&waiter)).await;
    grant(&*scene.ours, &waiter).await;
    expect_blocked_for_long(&scene).await;
}

#[tokio::test]
async fn candidate_that_was_broken_before_its_record_does_not_lead() {
    for (mode, is_recorded) in [(BreakMode::Revoke, false), (BreakMode::Revoke, true), (BreakMode::Now, false)] {
        let scene = Scene::new().await;
        let broken = admit(&scene, candidate()).await;
        let mut request = scene.ours.request(&broken);
        let record = scene.relay.hold("%leader/", &mut request).await;
        if is_recorded {
            record.lose_reply().await;
            scene.break_holder(Space::Locks, mode).await;
        } else {
            scene.break_holder(Space::Locks, mode).await;
            record.deliver().await;
        }
        let attempt = request.await;
        assert!(!matches!(attempt, Ok(Attempt::Granted(_))), "{mode:?}: {attempt:?}");
    }
}

#[tokio::test]
async fn leader_has_one_epoch_above_that_of_its_broken_predecessor() {
    let scene = Scene::new().await;
    let broken = candidate();
    let earlier = grant(&*scene.ours, &broken).await;
    let leader = waiting(&scene.ours, candidate()).await;
    let _behind = waiting(&scene.theirs, candidate()).await;
    expect_held(&scene.ours, &leader).await;
    assert_eq!(scene.holder(Space::Locks).await.token.as_ref(), Some(&earlier), "a waiter changed the epoch");
    // The break leaves the old record, on the session that both candidates share.
    scene.break_holder(Space::Locks, BreakMode::Now).await;
    assert_eq!(scene.holder(Space::Locks).await.token, None, "the next leader is shown with the old epoch");

    let mut request = Box::pin(grant(&*scene.ours, &leader));
    let late = scene.relay.hold("%leader/", &mut request).await;
    late.fail();
    let epoch = request.await;
    assert!(epoch > earlier, "{epoch:?} came after {earlier:?}");
    late.deliver().await;
    assert_eq!(scene.holder(Space::Locks).await.token, Some(epoch));
}

#[tokio::test]
async fn late_record_of_a_candidate_that_waits_again_spares_the_leader() {
    let scene = Scene::new().await;
    let broken = admit(&scene, candidate()).await;
    let late = scene.relay.hold("%leader/", scene.ours.request(&broken)).await;
    scene.break_holder(Space::Locks, BreakMode::Now).await;
    let epoch = grant(&*scene.theirs, &candidate()).await;
    expect_held(&scene.ours, &broken).await;
    late.deliver().await;
    assert_eq!(scene.holder(Space::Locks).await.token, Some(epoch));
}

#[tokio::test]
async fn late_copy_of_a_downgrade_does_not_undo_an_upgrade() {
    let scene = Scene::new().await;
    let claim = trying(Share::Write);
    let token = grant(&*scene.ours, &claim).await.number();
    let late = scene.relay.hold(WRITE, scene.ours.convert(&claim, token, Share::Read)).await;
    convert(&scene.ours, &claim, token, Share::Read).await;
    convert(&scene.ours, &claim, token, Share::Write).await;
    late.deliver().await;
    expect_held(&scene.theirs, &trying(Share::Read)).await;
}

#[tokio::test]
async fn reader_that_saw_a_downgraded_writer_stays_out_after_its_upgrade() {
    let scene = Scene::new().await;
    let writer = trying(Share::Write);
    let token = grant(&*scene.theirs, &writer).await.number();
    convert(&scene.theirs, &writer, token, Share::Read).await;
    let reader = trying(Share::Read);
    let mut request = scene.ours.request(&reader);
    let late = scene.relay.hold_last(&[WRITE, WRITE], &mut request).await;
    convert(&scene.theirs, &writer, token, Share::Write).await;
    late.deliver().await;
    assert_held(request.await);
}

#[tokio::test]
async fn published_values_do_not_affect_conversions() {
    // A reader's upgrade moves its key, and that of a downgraded writer rewrites it.
    for share in [Share::Read, Share::Write] {
        let scene = Scene::new().await;
        let claim = trying(share);
        let token = grant(&*scene.ours, &claim).await.number();
        convert(&scene.ours, &claim, token, Share::Read).await;
        let other = holding(&scene.theirs, trying(Share::Read)).await;
        assert!(scene.ours.publish(&claim, b"answered").await.unwrap());
        scene.relay.hold(WRITE, scene.ours.publish(&claim, b"unanswered")).await.deliver().await;
        let upgraded = scene.ours.convert(&claim, token, Share::Write).await.unwrap();
        assert!(upgraded.is_none(), "{share:?} was upgraded beside a reader");

        release(&scene.theirs, &other).await;
        convert(&scene.ours, &claim, token, Share::Write).await;
        assert!(scene.ours.publish(&claim, b"upgraded").await.unwrap());
        expect_held(&scene.theirs, &trying(Share::Read)).await;
    }
}

#[tokio::test]
async fn late_break_spares_the_next_claim_with_that_key() {
    let scene = Scene::new().await;
    let former = holding(&scene.theirs, trying(Share::Lock)).await;
    let seen = scene.holder(Space::Locks).await;
    let name = job();
    let mut breaking = scene.ours.break_lock(&name, &seen, BreakMode::Now);
    let late = scene.relay.hold(WRITE, &mut breaking).await;
    release(&scene.theirs, &former).await;
    drop(former);
    let next = holding(&scene.theirs, trying(Share::Lock)).await;
    late.deliver().await;
    assert!(breaking.await.unwrap().is_none(), "the next holder was reported as broken");
    let seen = scene.holder(Space::Locks).await;
    assert_eq!(seen.holder, Some(next.holder()));

    // The second write of a break deletes the key.
    let mut breaking = scene.ours.break_lock(&name, &seen, BreakMode::Now);
    let late = scene.relay.hold_last(&[WRITE, ANY_CALL], &mut breaking).await;
    late.fail();
    breaking.await.unwrap().unwrap();
    grant(&*scene.theirs, &next).await;
    late.deliver().await;
    expect_held(&scene.ours, &trying(Share::Lock)).await;
}

#[tokio::test]
async fn revocation_that_a_promotion_overtakes_lasts_for_the_long_ttl() {
    let scene = Scene::new().await;
    let waiter = admit(&scene, Claim::queueing(job(), LONG_TTL)).await;
    let seen = scene.holder(Space::Locks).await;
    let mut revocation = scene.ours.break_lock(waiter.name(), &seen, BreakMode::Revoke);
    let late = scene.relay.hold(WRITE, &mut revocation).await;
    grant(&*scene.ours, &waiter).await;
    late.deliver().await;
    revocation.await.unwrap().unwrap();
    expect_blocked_for_long(&scene).await;
}

#[tokio::test]
async fn late_eviction_spares_a_waiter_that_was_granted() {
    // The shares of the holders, the index of the one that makes room, and the waiter's share.
    for (shares, leaving, share) in [
        (vec![Share::Lock], 0, Share::Lock),
        (vec![Share::Write], 0, Share::Read),
        (vec![permit(2); 2], 0, permit(2)),
        (vec![permit(2); 2], 1, permit(2)),
    ] {
        let scene = Scene::new().await;
        let mut holders = Vec::new();
        for share in shares {
            holders.push(holding(&scene.theirs, trying(share)).await);
        }
        let waiter = waiting(&scene.theirs, queueing(share)).await;
        let _behind = waiting(&scene.theirs, queueing(share)).await;
        let seen = scene.ours.waiters(&job(), share.space()).await.unwrap().remove(0);
        let mut eviction = scene.ours.break_lock(waiter.name(), &seen, BreakMode::Now);
        let late = scene.relay.hold("%evicted/", &mut eviction).await;

        let leaving = &holders[leaving];
        if share == Share::Read {
            let token = grant(&*scene.theirs, leaving).await.number();
            convert(&scene.theirs, leaving, token, Share::Read).await;
        } else {
            release(&scene.theirs, leaving).await;
        }
        let token = grant(&*scene.theirs, &waiter).await;
        late.deliver().await;
        assert!(eviction.await.unwrap().is_none(), "a holder of {share:?} was evicted");
        assert_eq!(grant(&*scene.theirs, &waiter).await, token);
    }
}

/// What becomes of an orphaned key while a renewal is deleting it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Orphan {
    ReusedBeforeRead,
    ReusedBeforeDeletion,
    RevokedBeforeRead,
}

#[tokio::test]
async fn deletion_of_an_orphan_spares_a_key_that_has_changed_hands() {
    for fate in [Orphan::ReusedBeforeRead, Orphan::ReusedBeforeDeletion, Orphan::RevokedBeforeRead] {
        println!("orphan: {fate:?}");
        let scene = Scene::new().await;
        let on_same_session = non_retrying_locks(&scene.ours, LONG_TTL).lock("other").acquire().await.unwrap();
        let former = holding(&scene.ours, Claim::new(job(), LONG_TTL)).await;
        let key = scene.queue(Space::Locks).await.remove(0);
        release(&scene.ours, &former).await;
        drop(former);
        let on_session = PutOptions::new().with_lease(key.lease());
        scene.client.kv_client().put(key.key(), key.value(), Some(on_session)).await.unwrap();

        // The orphan is read and deleted after the guard's renewal has returned.
        let renewal = async {
            on_same_session.renew().await.unwrap();
            pending::<()>().await;
        };
        let calls = if fate == Orphan::ReusedBeforeDeletion { 2 } else { 1 };
        let mut renewal = Box::pin(renewal);
        let late = scene.relay.hold_last(&vec![ANY_CALL; calls], &mut renewal).await;
        let next = Claim::new(job(), LONG_TTL);
        if fate == Orphan::RevokedBeforeRead {
            scene.break_holder(Space::Locks, BreakMode::Revoke).await;
        } else {
            scene.break_holder(Space::Locks, BreakMode::Now).await;
            grant(&*scene.ours, &next).await;
        }
        late.deliver().await;
        // Another renewal gives the first one time to finish.
        tokio::select! {
            () = renewal => {}
            () = scene.renew_session(LONG_TTL) => {}
        }
        expect_held(&scene.theirs, &trying(Share::Lock)).await;
    }
}

#[tokio::test]
async fn broken_leader_that_is_elected_again_gets_a_new_epoch() {
    let scene = Scene::new().await;
    let leader = holding(&scene.ours, candidate()).await;
    scene.break_holder(Space::Locks, BreakMode::Now).await;
    // Like another program's candidate, a plain lock leaves the leader's record as it is.
    let successor = trying(Share::Lock);
    let earlier = grant(&*scene.theirs, &successor).await;
    expect_held(&scene.ours, &leader).await;
    release(&scene.theirs, &successor).await;

    let epoch = grant(&*scene.ours, &leader).await;
    assert!(epoch > earlier, "{epoch:?} came after {earlier:?}");
}
