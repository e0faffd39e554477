//! A claim holds its name for exactly as long as it owns its key, however it came by that key.

use lock_conformance::steps::{grant, name};
use lock_core::{
    BreakMode, Claim, Clock, Converter, LockStore, Publisher, RenewalBatch, RenewalOutcome, RunStore, Share, Space,
};

use crate::fixture::non_retrying_locks;
use crate::scene::{
    ANY_CALL, LONG_TTL, Scene, TTL, WRITE, candidate, convert, expect_held, holding, job, permit, queueing, release,
    rival_of, trying, waiting,
};

/// How a claim came by its key. A claim recognises its key differently after each of these.
#[derive(Clone, Copy, Debug)]
pub(crate) enum History {
    Lock,
    Reader,
    Permit,
    Leader,
    HandedOver,
    Promoted,
    Downgraded,
    Upgraded,
    UpgradedWithoutReply,
}

impl History {
    pub(crate) const ALL: [History; 9] = [
        History::Lock,
        History::Reader,
        History::Permit,
        History::Leader,
        History::HandedOver,
        History::Promoted,
        History::Downgraded,
        History::Upgraded,
        History::UpgradedWithoutReply,
    ];

    /// Makes one of our claims the holder, and returns it with the last token that it has received.
    pub(crate) async fn play(self, scene: &Scene) -> (Claim, u64) {
        println!("history: {self:?}");
        let claim = match self {
            History::Lock | History::HandedOver => queueing(Share::Lock),
            History::Reader | History::Upgraded | History::UpgradedWithoutReply => queueing(Share::Read),
            History::Permit => queueing(permit(1)),
            History::Leader => candidate(),
            History::Promoted => Claim::queueing(job(), LONG_TTL),
            History::Downgraded => queueing(Share::Write),
        };
        if matches!(self, History::HandedOver | History::Promoted) {
            let predecessor = holding(&scene.ours, trying(Share::Lock)).await;
            scene.release_locally(&predecessor, &claim).await;
        }
        let mut token = grant(&*scene.ours, &claim).await.number();
        match self {
            History::Downgraded => token = convert(&scene.ours, &claim, token, Share::Read).await,
            History::Upgraded => token = convert(&scene.ours, &claim, token, Share::Write).await,
            History::UpgradedWithoutReply => {
                scene.relay.hold(WRITE, scene.ours.convert(&claim, token, Share::Write)).await.deliver().await;
            }
            _ => {}
        }
        (claim, token)
    }
}

pub(crate) async fn is_renewed(scene: &Scene, claim: &Claim) -> bool {
    let batch = RenewalBatch::new(&Clock::system(), [claim.clone()]);
    scene.ours.renew(&batch).await.unwrap();
    batch.iter().next().unwrap().outcome().unwrap() != RenewalOutcome::NotHeld
}

pub(crate) async fn records_a_run(scene: &Scene, claim: &Claim) -> bool {
    scene.ours.replace_runs(&job(), Some(claim), None, Some("started")).await.unwrap()
}

#[tokio::test]
async fn revoked_holder_can_neither_use_nor_free_the_name() {
    for history in History::ALL {
        let scene = Scene::new().await;
        let (claim, token) = history.play(&scene).await;
        let space = claim.share().space();
        scene.break_holder(space, BreakMode::Revoke).await;
        let vacancy = scene.holder(space).await.holder;

        assert!(!is_renewed(&scene, &claim).await, "it was renewed");
        assert!(!records_a_run(&scene, &claim).await, "it recorded a run");
        scene.ours.release(&claim, TTL).await.unwrap();
        if matches!(claim.share(), Share::Read | Share::Write) {
            for to in [Share::Read, Share::Write] {
                assert!(scene.ours.convert(&claim, token, to).await.unwrap().is_none(), "it was converted to {to:?}");
            }
        }
        assert!(!scene.ours.publish(&claim, b"value").await.unwrap(), "it published a value");
        assert_eq!(scene.holder(space).await.holder, vacancy);
    }
}

#[tokio::test]
async fn revoked_holder_that_asks_again_is_refused() {
    for history in History::ALL {
        let scene = Scene::new().await;
        let (claim, _) = history.play(&scene).await;
        let space = claim.share().space();
        scene.break_holder(space, BreakMode::Revoke).await;
        let vacancy = scene.holder(space).await.holder;

        for _ in 0..2 {
            expect_held(&scene.ours, &claim).await;
        }
        assert!(!records_a_run(&scene, &claim).await, "it recorded a run");
        release(&scene.ours, &claim).await;
        assert_eq!(scene.holder(space).await.holder, vacancy);
    }
}

#[tokio::test]
async fn broken_holder_that_asks_again_follows_its_successor() {
    for history in History::ALL {
        let scene = Scene::new().await;
        let (claim, _) = history.play(&scene).await;
        for has_to_wait in [true, false] {
            scene.break_holder(claim.share().space(), BreakMode::Now).await;
            let successor = if matches!(history, History::Leader) { candidate() } else { rival_of(&claim) };
            let earlier = grant(&*scene.theirs, &successor).await;
            if has_to_wait {
                for _ in 0..2 {
                    expect_held(&scene.ours, &claim).await;
                }
                assert!(!records_a_run(&scene, &claim).await, "it recorded a run");
            }
            release(&scene.theirs, &successor).await;
            let token = grant(&*scene.ours, &claim).await;
            assert!(token > earlier, "{token:?} came after {earlier:?}");
        }
    }
}

#[tokio::test]
async fn holder_keeps_the_name_through_renewals_and_its_minimum_hold() {
    for history in History::ALL {
        let scene = Scene::new().await;
        let (claim, _) = history.play(&scene).await;
        let space = claim.share().space();
        let before = scene.holder(space).await;
        // The second renewal gives the first one time to delete what it takes for orphans.
        for _ in 0..2 {
            scene.renew_session(claim.ttl()).await;
        }
        assert!(is_renewed(&scene, &claim).await, "it was lost");
        let after = scene.holder(space).await;
        assert_eq!((after.holder, after.token), (before.holder, before.token));

        let mut release = scene.ours.release(&claim, TTL);
        scene.relay.hold(WRITE, &mut release).await.lose_reply().await;
        release.await.unwrap();
        expect_held(&scene.theirs, &rival_of(&claim)).await;
    }
}

#[tokio::test]
async fn late_copy_of_a_release_spares_the_next_claim_with_that_key() {
    for history in [History::Lock, History::Reader, History::Permit, History::Downgraded, History::Upgraded] {
        let scene = Scene::new().await;
        let (claim, _) = history.play(&scene).await;
        let share = if matches!(history, History::Upgraded) { Share::Lock } else { claim.share() };
        let key = scene.queue(share.space()).await.remove(0);
        let mut release = Box::pin(release(&scene.ours, &claim));
        let late = scene.relay.hold(ANY_CALL, &mut release).await;
        late.fail();
        release.await;
        drop(claim);

        let next = holding(&scene.ours, trying(share)).await;
        assert_eq!(scene.queue(share.space()).await[0].key(), key.key(), "the key was not reused");
        late.deliver().await;
        expect_held(&scene.theirs, &rival_of(&next)).await;
    }
}

#[tokio::test]
async fn second_release_of_a_refused_claim_spares_the_next_claim_with_that_key() {
    let scene = Scene::new().await;
    let holder = holding(&scene.theirs, trying(Share::Lock)).await;
    let refused = waiting(&scene.ours, trying(Share::Lock)).await;
    let late = scene.relay.hold(ANY_CALL, release(&scene.ours, &refused)).await;
    release(&scene.ours, &refused).await;
    drop(refused);
    release(&scene.theirs, &holder).await;

    let next = holding(&scene.ours, trying(Share::Lock)).await;
    late.deliver().await;
    expect_held(&scene.theirs, &rival_of(&next)).await;
}

#[tokio::test]
async fn guard_is_lost_at_the_renewal_after_a_break() {
    for mode in [BreakMode::Revoke, BreakMode::Now] {
        let scene = Scene::new().await;
        let reader = non_retrying_locks(&scene.ours, TTL).rw_lock(job()).read().await.unwrap();
        let writer = reader.try_upgrade().await.unwrap().unwrap();
        scene.break_holder(Space::Locks, mode).await;
        assert!(writer.renew().await.is_err(), "{mode:?}");
        assert!(!writer.is_valid(), "{mode:?}");

        let scene = Scene::new().await;
        let plain = non_retrying_locks(&scene.ours, TTL).lock(job()).acquire().await.unwrap();
        scene.break_holder(Space::Locks, mode).await;
        assert!(plain.renew().await.is_err(), "{mode:?}");
        assert!(!plain.is_valid(), "{mode:?}");
    }
}

#[tokio::test]
async fn only_the_exclusive_holder_of_a_lock_records_its_runs() {
    for history in [History::Reader, History::Downgraded, History::Permit] {
        let scene = Scene::new().await;
        let (claim, _) = history.play(&scene).await;
        assert!(!records_a_run(&scene, &claim).await, "it recorded a run");
    }
    let scene = Scene::new().await;
    let of_another_name = holding(&scene.ours, Claim::new(name("other"), TTL)).await;
    assert!(!records_a_run(&scene, &of_another_name).await, "the holder of another name recorded a run");
}

#[tokio::test]
async fn waiter_publishes_nothing() {
    let scene = Scene::new().await;
    holding(&scene.theirs, candidate()).await;
    let waiter = waiting(&scene.ours, candidate()).await;
    assert!(!scene.ours.publish(&waiter, b"value").await.unwrap());
}

#[tokio::test]
async fn permit_is_not_converted_to_a_lock() {
    let scene = Scene::new().await;
    let (permit, token) = History::Permit.play(&scene).await;
    assert!(scene.ours.convert(&permit, token, Share::Write).await.is_err());
}

#[tokio::test]
async fn late_release_after_an_unanswered_upgrade_spares_the_next_holder() {
    let scene = Scene::new().await;
    let claim = trying(Share::Read);
    let token = grant(&*scene.ours, &claim).await.number();
    scene.relay.hold(WRITE, scene.ours.convert(&claim, token, Share::Write)).await.deliver().await;
    // The release tries the reader's key, and then the writer's.
    let mut release = Box::pin(release(&scene.ours, &claim));
    let late = scene.relay.hold_last(&[ANY_CALL, ANY_CALL], &mut release).await;
    late.fail();
    release.await;
    drop(claim);

    let _next = holding(&scene.ours, trying(Share::Lock)).await;
    late.deliver().await;
    expect_held(&scene.theirs, &trying(Share::Lock)).await;
}
