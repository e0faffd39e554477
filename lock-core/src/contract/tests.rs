//! From which moment, and for how long, a store's answer makes a session valid.

use std::time::Duration;

use tokio::time::{Instant, advance, timeout};

use super::{Claim, RenewalBatch, RenewalOutcome, Session};
use crate::types::{Clock, LockName, LossReason};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(30);

fn clock() -> Clock {
    Clock::for_tests().0.with_margin(SECOND)
}

#[tokio::test(start_paused = true)]
async fn session_counts_from_before_it_was_requested() {
    let pending = Session::start(&clock());
    advance(4 * SECOND).await;
    assert_eq!(pending.established(1, TTL).remaining(), 25 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn renewal_counts_from_its_earliest_send_for_the_confirmed_ttl() {
    // Each batch is sent after 10 s, and answered after 14 s.
    for (heartbeat_at, ttl, valid_until) in [(None, 30, 39), (None, 25, 34), (Some(8), 25, 32), (Some(12), 30, 39)] {
        let clock = clock();
        let start = clock.now();
        let session = Session::start(&clock).established(1, TTL);
        advance(10 * SECOND).await;
        let batch = RenewalBatch::of_sessions(&clock, [session.clone()]);
        advance(4 * SECOND).await;
        let outcome = match heartbeat_at {
            Some(at) => RenewalOutcome::HeldSince(start.after(at * SECOND), ttl * SECOND),
            None => RenewalOutcome::HeldFor(ttl * SECOND),
        };
        batch.iter().next().unwrap().answer(outcome);
        assert_eq!(session.deadline().moment().since(start), valid_until * SECOND, "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn renewal_that_is_answered_after_an_unnoticed_expiry_does_not_count() {
    let clock = clock();
    let session = Session::start(&clock).established(1, TTL);
    advance(20 * SECOND).await;
    let sent = clock.now();
    advance(10 * SECOND).await;
    session.confirm(sent, TTL);
    assert_eq!(session.loss(), Some(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn lock_delay_is_never_part_of_the_validity() {
    let clock = clock();
    let session = Session::start(&clock).established(1, TTL);
    let sent = clock.now();
    advance(4 * SECOND).await;
    session.confirm(sent, TTL);
    session.delay_locks(10 * SECOND);
    assert_eq!(session.remaining(), 15 * SECOND);
    session.confirm(clock.now(), TTL);
    assert_eq!(session.remaining(), 19 * SECOND);
}

/// Returns a session with this lock delay, and its only claim.
fn session_with_delay(delay: Duration) -> (Session, Claim) {
    let session = Session::start(&clock()).established(1, TTL);
    let claim = Claim::new(LockName::new("job").unwrap(), TTL);
    session.carry(&claim);
    session.delay_locks(delay);
    (session, claim)
}

async fn seconds_until_closable(session: &Session, is_granted: fn(&Claim) -> bool) -> u64 {
    let started = Instant::now();
    session.until_closable(is_granted).await;
    started.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn session_stays_open_for_the_lock_delay_of_a_holder_but_not_of_a_waiter() {
    let (session, _holder) = session_with_delay(20 * SECOND);
    assert_eq!(seconds_until_closable(&session, |_| true).await, 30);
    let (session, _waiter) = session_with_delay(20 * SECOND);
    assert_eq!(seconds_until_closable(&session, |_| false).await, 9);
}

#[tokio::test(start_paused = true)]
async fn ended_session_is_closable_at_once_unless_it_has_a_lock_delay() {
    for (delay, expected) in [(0, 0), (20, 30)] {
        let (session, _holder) = session_with_delay(delay * SECOND);
        session.end(LossReason::SessionEnded);
        assert_eq!(seconds_until_closable(&session, |_| true).await, expected, "with a delay of {delay} s");
    }
}

#[tokio::test(start_paused = true)]
async fn last_release_ends_the_lock_delay_of_a_session() {
    let (session, holder) = session_with_delay(20 * SECOND);
    let mut closable = Box::pin(seconds_until_closable(&session, |_| true));
    timeout(15 * SECOND, &mut closable).await.unwrap_err();
    holder.settle();
    assert_eq!(closable.await, 15);
}

#[tokio::test(start_paused = true)]
async fn session_expires_without_an_engine_and_stays_lost() {
    let clock = clock();
    let session = Session::start(&clock).established(1, TTL);
    let started = clock.now();
    assert_eq!(timeout(2 * TTL, session.lost()).await, Ok(LossReason::Expired));
    assert_eq!(clock.now().since(started), 29 * SECOND);
    session.deadline().limit(clock.now().after(TTL));
    assert_eq!(session.remaining(), Duration::ZERO);
}
