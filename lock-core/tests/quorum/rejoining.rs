//! Members that did not have a part in a held lease, and get one at its renewals.

use crate::*;

/// Longer than the time until a renewal was made.
const RENEWED: Duration = Duration::from_secs(8);

#[tokio::test(start_paused = true)]
async fn a_lease_outlives_any_member_if_those_that_were_down_have_come_back() {
    for (members, down) in [(3, 1), (5, 2)] {
        let fixture = Fixture::of(members).await;
        fixture.always(0..down, ALL, Disturbance::Fail);
        let guard = fixture.locks().lock("job").acquire().await.unwrap();
        fixture.heal();
        tokio::time::sleep(RENEWED).await;
        fixture.always(members - down..members, ALL, Disturbance::Fail);
        tokio::time::sleep(30 * SECOND).await;
        guard.check().unwrap();
        guard.release().await.unwrap();
        fixture.heal();
        granted(&*fixture.quorum, &claim()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_outlives_a_restart_of_every_member_that_forgets() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    for store in &fixture.memory {
        store.forget();
        tokio::time::sleep(Quorum::DEFAULT_LONGEST_TTL + RENEWED).await;
        guard.check().unwrap();
    }
    assert_eq!(fixture.held_at(&job()).await, 3);
    assert!(fixture.other().await.inspect(&job(), Space::Locks).await.unwrap().pop().unwrap().token.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_member_that_may_have_forgotten_another_holder_keeps_no_lease_alive() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    fixture.memory[0].forget();
    tokio::time::sleep(RENEWED).await;
    assert_eq!(fixture.held_at(&job()).await, 3, "it was asked");
    fixture.memory[1].forget();
    assert!(guard.renew().await.is_err(), "it has no vote yet");
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(guard.check(), Err(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn a_lease_waits_for_a_vote_that_is_about_to_count() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    fixture.memory[0].forget();
    tokio::time::sleep(Quorum::DEFAULT_LONGEST_TTL - SECOND).await;
    fixture.memory[1].forget();
    assert!(guard.renew().await.is_err(), "it has no vote yet");
    tokio::time::sleep(30 * SECOND).await;
    guard.check().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_that_another_holder_has_is_asked_until_it_is_free() {
    let fixture = Fixture::of(3).await;
    let theirs = claim();
    granted(&fixture.memory[2], &theirs).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    tokio::time::sleep(RENEWED).await;
    assert_eq!(fixture.memory[2].inspect(&job(), Space::Locks).await.unwrap()[0].holder, Some(theirs.holder()));
    fixture.memory[2].release(&theirs, Duration::ZERO).await.unwrap();
    tokio::time::sleep(RENEWED).await;
    assert_eq!(fixture.memory[2].inspect(&job(), Space::Locks).await.unwrap()[0].holder, Some(guard.holder()));
}

#[tokio::test(start_paused = true)]
async fn a_release_leaves_nothing_at_a_member_that_is_just_asked_again() {
    for delay in [LIMIT / 3, 2 * LIMIT] {
        let fixture = Fixture::of(3).await;
        fixture.always([2], &[Call::Request], Disturbance::Fail);
        let guard = fixture.locks().lock("job").acquire().await.unwrap();
        fixture.always([2], &[Call::Request], Disturbance::Delay(delay));
        let asked = fixture.faulty[2].calls(Call::Request);
        guard.renew().await.unwrap();
        tokio::time::sleep(SECOND).await;
        guard.renew().await.unwrap();
        assert!(fixture.faulty[2].calls(Call::Request) > asked, "it is not asked again");
        guard.release().await.unwrap();
        tokio::time::sleep(10 * LIMIT).await;
        assert_eq!(fixture.held_at(&job()).await, 0, "asked {delay:?} before");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_lock_is_not_asked_for_again() {
    let fixture = Fixture::of(5).await;
    fixture.always([4], &[Call::Request], Disturbance::Fail);
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    fixture.heal();
    let other = fixture.other().await;
    let seen = other.inspect(&job(), Space::Locks).await.unwrap().pop().unwrap();
    other.break_lock(&job(), &seen, BreakMode::Now).await.unwrap().unwrap();
    assert_eq!(guard.renew().await.unwrap_err().loss(), Some(LossReason::NotHeld));
    tokio::time::sleep(RENEWED).await;
    assert_eq!(fixture.held_at(&job()).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_being_broken_is_not_taken_back() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    tokio::time::sleep(LIMIT).await;
    // Between two members the holder renews, by the majority that still has it.
    for member in [2, 1] {
        guard.renew().await.unwrap();
        tokio::time::sleep(LIMIT).await;
        let seen = fixture.memory[member].inspect(&job(), Space::Locks).await.unwrap().pop().unwrap();
        fixture.memory[member].break_lock(&job(), &seen, BreakMode::Now).await.unwrap().unwrap();
    }
    assert_eq!(guard.renew().await.unwrap_err().loss(), Some(LossReason::NotHeld));
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(fixture.held_at(&job()).await, 0);
}

#[test]
fn a_member_is_asked_again_although_the_runtime_that_asked_it_stands_still() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let memory: Vec<_> = (0..3).map(|_| MemoryStore::new()).collect();
    let faulty: Vec<_> = memory.iter().map(|store| Faulty::new(Arc::new(store.clone()))).collect();
    let (first, other) = (runtime(), runtime());
    let locks = Locks::builder_of(first.block_on(quorum(&faulty))).ttl(60 * SECOND).build();
    faulty[2].script(Call::Request, [Disturbance::Hang]);
    let guard = first.block_on(locks.lock("job").acquire()).unwrap();
    other.block_on(async {
        while memory[2].inspect(&job(), Space::Locks).await.unwrap().is_empty() {
            guard.renew().await.unwrap();
            tokio::time::sleep(LIMIT / 10).await;
        }
        guard.release().await.unwrap();
    });
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_grant_was_not_answered_keeps_the_lease_alive_all_the_same() {
    for (members, silent) in [(3, 1), (5, 2)] {
        let fixture = Fixture::of(members).await;
        fixture.always(0..silent, &[Call::Request], Disturbance::LoseReply);
        let guard = fixture.locks().lock("job").acquire().await.unwrap();
        fixture.heal();
        fixture.always(members - silent..members, ALL, Disturbance::Fail);
        guard.renew().await.unwrap();
        tokio::time::sleep(30 * SECOND).await;
        guard.check().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_silent_is_not_asked_for_every_lease_again_and_again() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    fixture.always([2], ALL, Disturbance::Hang);
    let asked = fixture.faulty[2].calls(Call::Request);
    tokio::time::sleep(60 * SECOND).await;
    assert_eq!(fixture.faulty[2].calls(Call::Request), asked);
    guard.check().unwrap();
}
