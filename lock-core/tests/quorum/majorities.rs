//! Each step of a quorum fails if it is one member short of a majority.

use crate::fixture::basic_store::BasicStore;
use crate::fixture::break_now;
use crate::quorum::*;

#[tokio::test(start_paused = true)]
async fn token_is_not_issued_with_one_acknowledgement_missing() {
    for members in [3, 4, 5] {
        let fixture = Fixture::of(members).await;
        fixture.always(members / 2 + 1..members, ALL, Disturbance::Fail);
        fixture.always([members / 2], &[Call::Raise], Disturbance::Hang);
        let attempt = fixture.quorum.request(&claim()).await;
        assert!(attempt.is_err(), "{members} members: {attempt:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_lost_the_lease_does_not_acknowledge_its_token() {
    let fixture = Fixture::of(3).await;
    fixture.always([2], ALL, Disturbance::Fail);
    fixture.always([1], &[Call::Raise], Disturbance::Delay(LIMIT / 2));
    let claim = claim();
    let (attempt, ()) = tokio::join!(fixture.quorum.request(&claim), async {
        tokio::time::sleep(LIMIT / 4).await;
        break_now(&Locks::new(fixture.memory[1].clone()), "job").await;
    });
    assert!(matches!(attempt, Ok(Attempt::Held(_))), "{attempt:?}");
}

#[tokio::test(start_paused = true)]
async fn release_reports_a_lease_that_only_a_minority_still_had() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    fixture.memory[1].forget();
    fixture.memory[2].forget();
    assert_eq!(guard.release().await.unwrap_err().loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn release_with_an_earlier_token_spares_the_current_lease() {
    let fixture = Fixture::of(3).await;
    fixture.locks().lock("job").run(async |_| ()).await.unwrap();
    let claim = claim();
    let lease = granted(&*fixture.quorum, &claim).await;
    claim.set_token(Some(number(&lease) - 1));
    assert_eq!(fixture.quorum.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    assert_eq!(fixture.held_at(&job()).await, 3);
}

#[tokio::test(start_paused = true)]
async fn repeated_withdrawal_without_tokens_takes_no_vote_from_the_next_attempt() {
    for is_moving in [false, true] {
        let members = [(); 3].map(|()| Faulty::new(Arc::new(BasicStore::new())));
        let at = |member: usize| Locks::builder_of(members[member].clone()).build().lock("job");
        let leaving = at(1).acquire().await.unwrap();
        let _staying = at(2).acquire().await.unwrap();
        let mut store: Arc<dyn LockStore> = quorum(&members).await;
        if is_moving {
            store = internal::moving_store(store, Arc::new(BasicStore::new()));
        }
        let lock = Locks::builder_of(store).build().lock("job");
        members[0].script(Call::Release, [Disturbance::ApplyTwice(5 * SECOND)]);
        let (guard, ()) = tokio::join!(lock.acquire(), async {
            tokio::time::sleep(SECOND).await;
            leaving.release().await.unwrap();
        });
        let _guard = guard.unwrap();
        members[0].late_calls_end().await;
        assert!(at(0).try_acquire().await.unwrap().is_none(), "in a move: {is_moving}");
    }
}

#[tokio::test(start_paused = true)]
async fn minority_cannot_show_a_lock_as_free() {
    let fixture = Fixture::of(3).await;
    fixture.always(0..2, &[Call::Inspect], Disturbance::Fail);
    fixture.quorum.inspect(&job(), Space::Locks).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn stale_vote_is_not_renewed_by_its_own_answer_or_that_of_another_lease() {
    let fixture = Fixture::of(3).await;
    let stale = claim();
    fixture.always(0..2, &[Call::Request], Disturbance::Fail);
    fixture.always([2], &[Call::Release], Disturbance::ApplyLate(5 * SECOND));
    fixture.quorum.request(&stale).await.unwrap_err();
    tokio::time::sleep(LIMIT).await;
    fixture.heal();
    let healthy = Claim::new(LockName::new("other").unwrap(), stale.ttl());
    granted(&*fixture.quorum, &stale).await;
    granted(&*fixture.quorum, &healthy).await;
    fixture.always([0], ALL, Disturbance::Fail);
    let batch = RenewalBatch::new(&fixture.clock, [stale, healthy]);
    fixture.quorum.renew(&batch).await.unwrap_err();
    let answered: Vec<_> = batch.iter().map(|entry| entry.outcome().is_some()).collect();
    assert_eq!(answered, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn break_at_a_minority_is_not_confirmed() {
    let fixture = Fixture::of(3).await;
    fixture.always([2], ALL, Disturbance::Fail);
    granted(&*fixture.quorum, &claim()).await;
    let seen = fixture.quorum.inspect(&job(), Space::Locks).await.unwrap().remove(0);
    let down = Member::opened_by("b", || async { Err(Error::refused(ErrorKind::Unavailable, "it is down")) });
    let up = |at: usize| Member::from(Arc::new(fixture.memory[at].clone()) as Arc<dyn LockStore>);
    let quorum = Quorum::open([up(0), down, up(2)]).await.unwrap();
    quorum.break_lock(&job(), &seen, BreakMode::Now).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn renewals_do_not_undo_a_break_on_its_way_to_a_majority() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    break_now(&Locks::new(fixture.memory[0].clone()), "job").await;
    for _ in 0..3 {
        guard.renew().await.unwrap();
        tokio::time::sleep(LIMIT).await;
    }
    assert_eq!(fixture.held_at(&job()).await, 2);
}
