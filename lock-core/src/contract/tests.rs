//! From which moment, and for how long, a store's answer makes a session valid.

use std::time::Duration;

use tokio::time::{advance, timeout};

use super::{RenewalBatch, RenewalOutcome, Session};
use crate::types::{Clock, LossReason};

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
