//! A minimum hold is also stored at the members that did not grant the lease.

use tokio::time::{Instant, sleep};

use crate::fixture::break_now;
use crate::quorum::*;

const HOLD: Duration = Duration::from_secs(600);

/// Acquires with a minimum hold, and without the last of three members.
async fn acquire_with_bare_majority(fixture: &Fixture, lock: Lock) -> LockGuard {
    fixture.always([2], ALL, Disturbance::Fail);
    let guard = lock.hold_at_least(HOLD).acquire().await.unwrap();
    sleep(SECOND).await;
    fixture.heal();
    guard
}

#[tokio::test(start_paused = true)]
async fn hold_survives_one_missed_release() {
    for is_fixed in [false, true] {
        let fixture = Fixture::of(3).await;
        let lock = fixture.locks().lock("job");
        let guard = acquire_with_bare_majority(&fixture, if is_fixed { lock.fixed() } else { lock }).await;
        fixture.always([1], ALL, Disturbance::Fail);
        guard.release().await.unwrap();

        sleep(HOLD / 2).await;
        let rival = Locks::new(fixture.memory[1].clone()).lock("job").try_acquire().await;
        rival.unwrap().expect("the member that missed the release is free").release().await.unwrap();
        let lock = Locks::builder_of(fixture.other().await).build().lock("job");
        assert!(lock.try_acquire().await.unwrap().is_none(), "fixed: {is_fixed}");
        sleep(HOLD / 2).await;
        assert!(lock.try_acquire().await.unwrap().is_some(), "fixed: {is_fixed}");
    }
}

#[tokio::test(start_paused = true)]
async fn hold_reaches_a_member_that_has_only_answered_a_renewal() {
    let fixture = Fixture::of(3).await;
    let guard = acquire_with_bare_majority(&fixture, fixture.locks().lock("job")).await;
    // The last member reports the lease as missing, although it has never had it.
    guard.renew().await.unwrap();
    sleep(SECOND / 10).await;
    fixture.always([1], ALL, Disturbance::Fail);
    guard.release().await.unwrap();

    sleep(HOLD / 2).await;
    let lock = Locks::builder_of(fixture.other().await).build().lock("job");
    assert!(lock.try_acquire().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn hold_reaches_a_member_whose_earlier_vote_was_withdrawn() {
    let fixture = Fixture::of(3).await;
    let ours = claim();
    // The last member grants a ballot that is already lost, and does not answer the withdrawal.
    fixture.always(0..2, &[Call::Request], Disturbance::Fail);
    fixture.always([2], &[Call::Request], Disturbance::DelayReply(LIMIT / 4));
    fixture.always([2], &[Call::Release], Disturbance::LoseReply);
    fixture.quorum.request(&ours).await.unwrap_err();
    sleep(LIMIT / 2).await;
    fixture.heal();
    assert!(!ours.is_retired(), "a caller would use another claim for the next ballot");
    granted(&*fixture.quorum, &ours).await;
    sleep(SECOND).await;
    assert_eq!(fixture.held_at(&job()).await, 2);

    fixture.always([1], ALL, Disturbance::Fail);
    fixture.quorum.release(&ours, HOLD).await.unwrap();
    sleep(HOLD / 2).await;
    let lock = Locks::builder_of(fixture.other().await).build().lock("job");
    assert!(lock.try_acquire().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn release_of_a_lost_lease_leaves_no_hold() {
    for is_broken in [false, true] {
        let fixture = Fixture::of(3).await;
        let guard = acquire_with_bare_majority(&fixture, fixture.locks().lock("job")).await;
        if is_broken {
            break_now(&Locks::builder_of(fixture.other().await).build(), "job").await;
        } else {
            fixture.always(0..3, ALL, Disturbance::Fail);
            sleep(12 * SECOND).await;
            fixture.heal();
        }
        assert!(guard.release().await.unwrap_err().loss().is_some(), "broken: {is_broken}");

        sleep(SECOND).await;
        // A hold at one member would keep it out of the next lease, which could then not survive another's failure.
        let next = fixture.locks().lock("job").acquire().await.unwrap();
        sleep(SECOND).await;
        fixture.always([0], ALL, Disturbance::Fail);
        next.renew().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn silent_member_does_not_delay_the_release() {
    let fixture = Fixture::of(3).await;
    let guard = acquire_with_bare_majority(&fixture, fixture.locks().lock("job")).await;
    fixture.always([2], ALL, Disturbance::Hang);
    let began = Instant::now();
    guard.release().await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn member_that_only_stores_the_hold_does_not_hide_a_loss() {
    let fixture = Fixture::of(3).await;
    let guard = acquire_with_bare_majority(&fixture, fixture.locks().lock("job")).await;
    // A rival could now have had the last two members.
    break_now(&Locks::new(fixture.memory[1].clone()), "job").await;
    assert_eq!(guard.release().await.unwrap_err().loss(), Some(LossReason::NotHeld));
}
