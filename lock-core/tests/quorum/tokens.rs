//! Quorum tokens, and claims that are retired because of late requests and releases.

use futures_util::FutureExt;

use crate::quorum::*;

#[tokio::test(start_paused = true)]
async fn token_is_the_majority_maximum_and_is_written_back() {
    let fixture = Fixture::of(3).await;
    for _ in 0..7 {
        let other = Claim::new(LockName::new("other").unwrap(), SECOND);
        granted(&fixture.memory[1], &other).await;
        fixture.memory[1].release(&other, Duration::ZERO).await.unwrap();
    }
    fixture.always([2], ALL, Disturbance::Hang);
    let lease = granted(&*fixture.quorum, &claim()).await;
    assert_eq!(number(&lease), 8);
    for store in &fixture.memory[..2] {
        assert_eq!(store.inspect(&job(), Space::Locks).await.unwrap().pop().unwrap().token.unwrap().number(), 8);
    }
    assert_eq!(lease.token.unwrap().realm(), &fixture.quorum.realm());
}

#[tokio::test(start_paused = true)]
async fn tokens_rise_whichever_members_decide() {
    let fixture = Fixture::of(5).await;
    let mut last = 0;
    for round in 0..40_usize {
        fixture.heal();
        // Two other members are missing in each round.
        fixture.always([round % 5, (round * 3 + 1) % 5], ALL, Disturbance::Fail);
        let claim = claim();
        let lease = granted(&*fixture.quorum, &claim).await;
        assert!(number(&lease) > last, "round {round}: {} after {last}", number(&lease));
        last = number(&lease);
        fixture.heal();
        fixture.quorum.release(&claim, Duration::ZERO).await.unwrap();
        tokio::time::sleep(LIMIT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn token_needs_acknowledgement_by_a_majority() {
    for step in [Disturbance::Fail, Disturbance::Hang, Disturbance::LoseReply] {
        let fixture = Fixture::of(3).await;
        fixture.always(0..2, &[Call::Raise], step);
        assert!(fixture.quorum.request(&claim()).await.is_err(), "{step:?}");
        assert_eq!(fixture.held_at(&job()).await, 0, "{step:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn error_names_a_member_that_failed_after_its_vote() {
    let fixture = Fixture::of(3).await;
    fixture.always([2], ALL, Disturbance::Hang);
    fixture.always([0], &[Call::Raise], Disturbance::Fail);
    let error = fixture.quorum.request(&claim()).await.unwrap_err();
    assert!(error.to_string().starts_with("a member failed during the call") && error.is_retryable(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn retry_keeps_the_token_unless_another_holder_intervened() {
    let fixture = Fixture::of(3).await;
    let ours = claim();
    fixture.always([2], ALL, Disturbance::Hang);
    let first = number(&granted(&*fixture.quorum, &ours).await);
    tokio::time::sleep(3 * LIMIT).await;
    fixture.heal();
    // The third member's counter has advanced meanwhile.
    for _ in 0..5 {
        let other = claim();
        granted(&fixture.memory[2], &other).await;
        fixture.memory[2].release(&other, Duration::ZERO).await.unwrap();
    }
    for _ in 0..3 {
        assert_eq!(number(&granted(&*fixture.quorum, &ours).await), first);
        tokio::time::sleep(LIMIT).await;
    }
    // Two members lose the lease early and grant the lock to another holder, which releases it.
    let (other, theirs) = (fixture.other().await, claim());
    for store in &fixture.memory {
        store.release(&ours, Duration::ZERO).await.unwrap();
    }
    let between = number(&granted(&*other, &theirs).await);
    other.release(&theirs, Duration::ZERO).await.unwrap();
    tokio::time::sleep(LIMIT).await;
    assert!(number(&granted(&*fixture.quorum, &ours).await) > between);
}

#[tokio::test(start_paused = true)]
async fn retry_waits_for_the_acknowledging_majority() {
    let fixture = Fixture::of(3).await;
    let (ours, other) = (claim(), Claim::new(LockName::new("other").unwrap(), SECOND));
    // The counter of the third member is ahead, and it has no part in the first decision.
    for _ in 0..5 {
        granted(&fixture.memory[2], &other).await;
        fixture.memory[2].release(&other, Duration::ZERO).await.unwrap();
    }
    fixture.always([2], ALL, Disturbance::Fail);
    let first = number(&granted(&*fixture.quorum, &ours).await);
    fixture.heal();
    // Now it answers sooner than one of those that decided.
    fixture.always([0], &[Call::Request], Disturbance::Delay(LIMIT / 3));
    assert_eq!(number(&granted(&*fixture.quorum, &ours).await), first);
    // Without that member, no majority knows the token, and a later one is issued.
    fixture.always([0], &[Call::Request], Disturbance::Fail);
    assert!(number(&granted(&*fixture.quorum, &ours).await) > first);
}

#[tokio::test(start_paused = true)]
async fn first_poll_sends_the_request_to_every_member() {
    let fixture = Fixture::of(3).await;
    fixture.always(0..3, &[Call::Request], Disturbance::Hang);
    // A single poll: no other task has run since.
    assert!(fixture.quorum.request(&claim()).now_or_never().is_none());
    for (at, member) in fixture.faulty.iter().enumerate() {
        assert_eq!(member.calls(Call::Request), 1, "member {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn bare_majority_lease_is_released_with_a_member_down() {
    let fixture = Fixture::of(3).await;
    fixture.always([2], &[Call::Request], Disturbance::Fail);
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    fixture.always([0], ALL, Disturbance::Fail);
    guard.release().await.unwrap();
    fixture.faulty[2].heal();
    granted(&*fixture.quorum, &claim()).await;
}

#[tokio::test(start_paused = true)]
async fn release_without_a_confirming_majority_is_in_doubt() {
    let fixture = Fixture::of(3).await;
    let guard = fixture.locks().lock("job").acquire().await.unwrap();
    tokio::time::sleep(LIMIT).await;
    fixture.memory[1].forget();
    fixture.always([0], ALL, Disturbance::Fail);
    let error = guard.release().await.unwrap_err();
    assert!(error.may_have_taken_effect());
    assert!(error.to_string().contains("1 of the 2 responding members held the lease, 2 required"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn pending_release_retires_the_claim() {
    let fixture = Fixture::of(3).await;
    let theirs = claim();
    granted(&fixture.memory[0], &theirs).await;
    granted(&fixture.memory[1], &theirs).await;
    // The release of our minority win is interrupted, and applied much later.
    fixture.faulty[2].script(Call::Release, [Disturbance::ApplyLate(5 * SECOND)]);
    let ours = claim();
    assert!(matches!(fixture.quorum.request(&ours).await.unwrap(), Attempt::Held(_)));
    tokio::time::sleep(LIMIT).await;
    assert!(ours.is_retired());
    fixture.memory[0].release(&theirs, Duration::ZERO).await.unwrap();
    fixture.memory[1].release(&theirs, Duration::ZERO).await.unwrap();
    granted(&*fixture.quorum, &ours).await;
    // The member with the pending release cannot vote for this claim, so losing another member leaves no majority.
    fixture.memory[0].forget();
    let batch = RenewalBatch::new(&fixture.clock, [ours.clone()]);
    _ = fixture.quorum.renew(&batch).await;
    assert_eq!(batch.iter().next().unwrap().outcome(), None);
}

#[tokio::test(start_paused = true)]
async fn waiter_with_a_retired_claim_uses_a_new_holder() {
    let fixture = Fixture::of(3).await;
    let theirs = claim();
    granted(&fixture.memory[0], &theirs).await;
    granted(&fixture.memory[1], &theirs).await;
    fixture.faulty[2].script(Call::Release, [Disturbance::ApplyLate(SECOND / 2)]);
    let acquire = tokio::spawn(fixture.locks().lock("job").wait(20 * SECOND).acquire());
    while fixture.faulty[2].calls(Call::Release) == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let spent = fixture.memory[2].inspect(&job(), Space::Locks).await.unwrap().pop().and_then(|by| by.holder);
    assert!(spent.is_some(), "the release was not interrupted");
    fixture.memory[0].release(&theirs, Duration::ZERO).await.unwrap();
    fixture.memory[1].release(&theirs, Duration::ZERO).await.unwrap();
    let guard = acquire.await.unwrap().unwrap();
    assert_ne!(Some(guard.holder()), spent);
    tokio::time::sleep(20 * SECOND).await;
    guard.check().unwrap();
}

#[tokio::test(start_paused = true)]
async fn duplicate_release_removes_no_later_vote() {
    let fixture = Fixture::of(3).await;
    let theirs = claim();
    granted(&fixture.memory[0], &theirs).await;
    granted(&fixture.memory[1], &theirs).await;
    fixture.faulty[2].script(Call::Release, [Disturbance::ApplyTwice(SECOND)]);
    let acquire = tokio::spawn(fixture.locks().lock("job").wait(20 * SECOND).acquire());
    while fixture.faulty[2].calls(Call::Release) == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    fixture.memory[0].release(&theirs, Duration::ZERO).await.unwrap();
    fixture.memory[1].release(&theirs, Duration::ZERO).await.unwrap();
    let guard = acquire.await.unwrap().unwrap();
    tokio::time::sleep(2 * SECOND).await;
    assert_eq!(fixture.held_at(&job()).await, 3, "a vote for {:?} was taken", guard.name());
}

#[tokio::test(start_paused = true)]
async fn break_token_exceeds_the_evicted_token() {
    let fixture = Fixture::of(3).await;
    let other = claim();
    for _ in 0..9 {
        granted(&fixture.memory[0], &other).await;
        fixture.memory[0].release(&other, Duration::ZERO).await.unwrap();
    }
    // The third member grants too late to learn of the token, and then one that knows it goes down.
    fixture.always([2], &[Call::Request], Disturbance::DelayReply(LIMIT / 2));
    let lease = granted(&*fixture.quorum, &claim()).await;
    tokio::time::sleep(LIMIT).await;
    let away = || async { Err(Error::refused(ErrorKind::Unavailable, "it is down")) };
    let up = |at: usize| Member::from(Arc::new(fixture.memory[at].clone()) as Arc<dyn LockStore>);
    let quorum = Quorum::open([up(0), Member::opened_by("b", away), up(2)]).await.unwrap();
    let seen = quorum.inspect(&job(), Space::Locks).await.unwrap().pop().unwrap();
    let broken = quorum.break_lock(&job(), &seen, BreakMode::Now).await.unwrap().unwrap();
    let refuses = |token: &FencingToken| token.number() > number(&lease);
    assert!(broken.token.as_ref().is_none_or(refuses), "{:?} after {:?}", broken.token, lease.token);
}

#[tokio::test(start_paused = true)]
async fn lost_ballot_with_confirmed_releases_keeps_its_holder() {
    let fixture = Fixture::of(3).await;
    let (ours, theirs) = (claim(), claim());
    for store in &fixture.memory[..2] {
        granted(store, &theirs).await;
    }
    assert!(matches!(fixture.quorum.request(&ours).await.unwrap(), Attempt::Held(_)));
    tokio::time::sleep(LIMIT).await;
    assert_eq!(fixture.faulty[2].calls(Call::Release), 1);
    assert!(!ours.is_retired());
}

#[tokio::test(start_paused = true)]
async fn member_with_a_pending_release_cannot_vote_for_the_holder() {
    for late in [Disturbance::Delay(LIMIT / 2), Disturbance::ApplyLate(5 * SECOND)] {
        let fixture = Fixture::of(3).await;
        let old = claim();
        granted(&*fixture.quorum, &old).await;
        tokio::time::sleep(LIMIT).await;
        fixture.faulty[2].script(Call::Release, [late]);
        assert_eq!(fixture.quorum.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
        fixture.always([0], &[Call::Request], Disturbance::Fail);
        assert!(fixture.quorum.request(&old.for_member(false)).await.is_err(), "{late:?}");
        tokio::time::sleep(2 * old.ttl()).await;
        granted(&*fixture.quorum, &old.for_member(false)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_may_repeat_a_release_without_a_token_cannot_vote_for_the_holder() {
    let fixture = Fixture::of(3).await;
    let old = claim();
    fixture.faulty[2].script(Call::Request, [Disturbance::FailApplied]);
    let lease = granted(&*fixture.quorum, &old).await;
    old.set_token(Some(number(&lease)));
    tokio::time::sleep(LIMIT).await;
    fixture.faulty[2].script(Call::Release, [Disturbance::ApplyTwice(5 * SECOND)]);
    assert_eq!(fixture.quorum.release(&old, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    tokio::time::sleep(LIMIT).await;
    fixture.always([0], &[Call::Request], Disturbance::Fail);
    assert!(fixture.quorum.request(&old.for_member(false)).await.is_err());
    tokio::time::sleep(2 * old.ttl()).await;
    granted(&*fixture.quorum, &old.for_member(false)).await;
}
