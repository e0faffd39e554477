//! Rules that several statements repeat: a lease lasts its TTL, tokens rise, and only a live lease can be used.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, RaiseOutcome, Share, Space};
use lock_testkit::fixture::unique_name;

use crate::fixture::{LONG_TTL, grant};
use crate::scene::{Scene, assert_refused, claim, convert, permit, renew};

/// A lease outlives this time once, but not twice.
const MOST_OF_TTL: Duration = Duration::from_secs(LONG_TTL.as_secs() * 2 / 3);

/// Lets most of a TTL pass, and checks that the holder still keeps others out.
async fn assert_lasts(scene: &Scene, holder: &Claim) {
    scene.age(MOST_OF_TTL).await;
    let exclusive = if holder.share().space() == Space::Locks { Share::Lock } else { permit(1) };
    assert_refused(&*scene.rival, &claim(holder.name(), exclusive)).await;
}

async fn raise(scene: &Scene, claim: &Claim, number: u64) -> RaiseOutcome {
    scene.store.token_raiser().unwrap().raise(claim, number).await.unwrap()
}

async fn assert_holds_nothing(scene: &Scene, claim: &Claim) {
    let share = claim.share();
    assert!(!renew(&*scene.store, claim).await.unwrap(), "{share} was renewed");
    assert_eq!(raise(scene, claim, 1_000).await, RaiseOutcome::Refused, "{share}");
    if share.space() == Space::Locks {
        for to in [Share::Read, Share::Write] {
            assert!(!convert(&*scene.store, claim, to).await.unwrap(), "{share} was converted to {to}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_extension_starts_a_full_ttl() {
    let scene = Scene::new().await;
    for share in [Share::Lock, Share::Read, permit(2)] {
        let holder = scene.hold(share).await;
        assert_lasts(&scene, &holder).await;
        grant(&*scene.store, &holder).await;
        assert_lasts(&scene, &holder).await;
        assert!(renew(&*scene.store, &holder).await.unwrap());
        assert_lasts(&scene, &holder).await;
        scene.store.release(&holder, LONG_TTL).await.unwrap();
        assert_lasts(&scene, &holder).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_request_is_not_granted_if_it_cannot_extend_the_lease() {
    let scene = Scene::new().await;
    for share in [Share::Lock, Share::Read] {
        let holder = scene.hold(share).await;
        let other = scene.begin("select from {t} for update; select from {t}_shares for update").await;
        let attempt = scene.store.request(&holder).await.unwrap();
        assert!(matches!(attempt, Attempt::Held(_)), "{share} got a TTL that its row lacks: {attempt:?}");
        other.rollback().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_gets_a_full_ttl_and_a_higher_token() {
    let scene = Scene::new().await;
    for share in [Share::Lock, Share::Read] {
        for is_released in [false, true] {
            let holder = scene.hold(share).await;
            let waiter = scene.queue(holder.name()).await;
            if is_released {
                scene.release(&holder).await;
            }
            scene.expire().await;
            let token = grant(&*scene.store, &waiter).await;
            assert!(Some(token.number()) > holder.token(), "{token} after {holder:?}");
            assert_lasts(&scene, &waiter).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_permit_is_granted_again_as_a_new_lease() {
    let scene = Scene::new().await;
    let expired = scene.hold(permit(3)).await;
    scene.expire().await;
    let same_holder = expired.for_member(false).with_share(permit(1));
    let token = grant(&*scene.store, &same_holder).await;
    assert!(Some(token.number()) > expired.token(), "{token} was issued before");
    assert_refused(&*scene.rival, &claim(expired.name(), permit(3))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stranger_and_expired_holder_can_use_no_lease() {
    let scene = Scene::new().await;
    for share in [Share::Write, Share::Read, permit(2)] {
        let holder = scene.hold(share).await;
        // After a failover, another holder can have the same token.
        let stranger = claim(holder.name(), share);
        stranger.set_token(holder.token());
        assert_holds_nothing(&scene, &stranger).await;
        scene.expire().await;
        assert_holds_nothing(&scene, &holder).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_conversion_spares_the_holders_newer_lease() {
    let scene = Scene::new().await;
    for (from, to) in [(Share::Write, Share::Read), (Share::Read, Share::Write)] {
        let holder = scene.hold(from).await;
        scene.release(&holder).await;
        // The claim keeps the token of its first lease.
        grant(&*scene.store, &holder).await;
        assert!(!convert(&*scene.store, &holder, to).await.unwrap(), "the newer lease became {to}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_break_spares_the_next_holder() {
    let rows = Scene::new().await;
    let advisory = Scene::advisory().await;
    for (scene, share) in [(&rows, Share::Lock), (&rows, Share::Read), (&advisory, Share::Lock)] {
        let former = scene.hold(share).await;
        let seen = scene.seen(&former).await;
        scene.release(&former).await;
        let next = claim(former.name(), share);
        grant(&*scene.store, &next).await;
        for how in [BreakMode::Revoke, BreakMode::Now] {
            let eviction = scene.rival.break_lock(former.name(), &seen, how).await.unwrap();
            assert!(eviction.is_none(), "{share}, {how:?}: {eviction:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mark_of_a_waiter_is_not_a_permit() {
    let scene = Scene::new().await;
    let holder = scene.hold(permit(2)).await;
    let waiter = Claim::queueing(holder.name().clone(), LONG_TTL).with_share(permit(1));
    for _ in 0..2 {
        assert_refused(&*scene.store, &waiter).await;
    }
    assert_holds_nothing(&scene, &waiter).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writer_that_gives_up_frees_no_upgraded_lock() {
    let scene = Scene::new().await;
    let holder = scene.hold(Share::Read).await;
    let writer = scene.queue(holder.name()).await;
    assert!(convert(&*scene.store, &holder, Share::Write).await.unwrap());
    scene.release(&writer).await;
    assert_lasts(&scene, &holder).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_that_also_waits_to_write_keeps_its_share() {
    let scene = Scene::new().await;
    let job = unique_name("job");
    let writer = Claim::queueing(job.clone(), LONG_TTL);
    let reader = writer.for_member(false).with_share(Share::Read);
    grant(&*scene.store, &reader).await;
    assert_refused(&*scene.store, &writer).await;
    scene.sql("update {t}_queue set expires_at = now() + interval '1 hour'").await;
    let waiter = scene.rival.waiters(&job, Space::Locks).await.unwrap().remove(0);
    scene.rival.break_lock(&job, &waiter, BreakMode::Now).await.unwrap().unwrap();
    assert_lasts(&scene, &reader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_is_not_renewed_after_an_earlier_version_broke_the_name() {
    let scene = Scene::new().await;
    let reader = scene.hold(Share::Read).await;
    // A version without shares breaks only the name's row.
    scene.sql("update {t} set holder = null, token = token + 1").await;
    grant(&*scene.rival, &claim(reader.name(), Share::Lock)).await;
    assert!(!renew(&*scene.store, &reader).await.unwrap(), "renewed beside a writer");
    let upgrade = convert(&*scene.store, &reader, Share::Write).await;
    assert!(!matches!(upgrade, Ok(true)), "upgraded beside a writer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raising_or_breaking_a_reader_repeats_no_token() {
    let scene = Scene::new().await;
    let first = scene.hold(Share::Read).await;
    let second = claim(first.name(), Share::Read);
    grant(&*scene.store, &second).await;
    assert_eq!(raise(&scene, &first, 100).await, RaiseOutcome::Raised);
    assert_eq!(raise(&scene, &second, 50).await, RaiseOutcome::Raised);
    let seen = scene.seen(&first).await;
    let eviction = scene.rival.break_lock(first.name(), &seen, BreakMode::Now).await.unwrap().unwrap();
    assert!(eviction.token > seen.token, "{:?} after {:?}", eviction.token, seen.token);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removing_a_low_token_after_a_high_one_repeats_neither() {
    let scene = Scene::new().await;
    let pruner = scene.table.open().await;
    scene.hold(Share::Lock).await;
    let high = scene.hold(Share::Lock).await;
    assert_eq!(raise(&scene, &high, 100).await, RaiseOutcome::Raised);
    scene.sql("delete from {t} where token = 100").await;
    scene.expire().await;
    assert_eq!(pruner.prune(Duration::ZERO).await.unwrap(), 1);
    let token = grant(&*scene.rival, &claim(high.name(), Share::Lock)).await;
    assert!(token.number() > 100, "{token} after 100");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_record_needs_its_old_text_and_a_live_holder() {
    let scene = Scene::new().await;
    let holder = scene.hold(Share::Lock).await;
    let job = holder.name();
    let runs = scene.store.run_store().unwrap();
    assert!(runs.replace_runs(job, Some(&holder), None, Some("first")).await.unwrap());
    let stale = runs.read_runs(job).await.unwrap();
    assert!(runs.replace_runs(job, Some(&holder), stale.as_ref(), Some("second")).await.unwrap());
    let current = runs.read_runs(job).await.unwrap();
    scene.expire().await;
    for text in [Some("third"), None] {
        assert!(!runs.replace_runs(job, None, stale.as_ref(), text).await.unwrap(), "{text:?} over a newer record");
        assert!(!runs.replace_runs(job, Some(&holder), current.as_ref(), text).await.unwrap(), "{text:?} after expiry");
    }
}
