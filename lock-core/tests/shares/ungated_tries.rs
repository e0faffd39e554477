//! A call for several permits tries without the gate, on arrival and at its limit, and gives overdue waiters a head start.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, seeded};

const GATE: &str = "a.leasehold-gate";
const ROUND_TRIP: Duration = Duration::from_millis(20);
const HEAD_START: Duration = Duration::from_millis(250);

fn distant_store() -> Arc<Faulty> {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    for call in [Call::Request, Call::Release, Call::Inspect] {
        store.always(call, Disturbance::DelayBoth(ROUND_TRIP / 2));
    }
    store
}

fn connect(store: &Arc<Faulty>) -> Locks {
    Locks::builder_of(store.clone()).build()
}

/// Holds the gate, and lets another call wait for it for this long. All permits stay free.
async fn block_gate(store: &Arc<Faulty>, waited: Duration) -> Permit {
    let gate = connect(store).semaphore(GATE, 1);
    let held = gate.acquire().await.unwrap();
    tokio::spawn(async move { drop(gate.acquire().await) });
    sleep(waited).await;
    held
}

#[tokio::test(start_paused = true)]
async fn call_tries_at_once_unless_a_waiter_is_overdue() {
    for (waited, delay) in [(SECOND * 4 / 10, Duration::ZERO), (SECOND * 6 / 10, HEAD_START)] {
        let store = distant_store();
        let _gate = block_gate(&store, waited).await;
        let locks = connect(&store);
        let began = Instant::now();
        let _permits = locks.semaphore("a", 100).wait(5 * SECOND).acquire_many(10).await.unwrap();
        assert_eq!(began.elapsed(), delay + 2 * ROUND_TRIP, "behind a wait of {waited:?}");
        sleep(2 * ROUND_TRIP).await;
        assert_eq!(locks.waiters_in(Space::Permits, GATE).await.unwrap().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn call_that_does_not_wait_passes_no_overdue_waiter() {
    for (waited, is_served) in [(SECOND / 10, true), (SECOND, false)] {
        let store = distant_store();
        let _gate = block_gate(&store, waited).await;
        let semaphore = connect(&store).semaphore("a", 100).wait(Duration::ZERO);
        assert_eq!(semaphore.acquire_many(10).await.is_ok(), is_served);
        match semaphore.try_acquire_many(10).await {
            Ok(permits) => assert!(is_served && permits.is_some()),
            Err(error) => assert!(!is_served && error.kind() == ErrorKind::TimedOut, "{error}"),
        }
    }
}

/// A call for more than half of the permits never tries without the gate.
#[tokio::test(start_paused = true)]
async fn call_that_gets_no_turn_does_not_report_free_permits_as_held() {
    let store = distant_store();
    let _gate = block_gate(&store, SECOND / 10).await;
    let semaphore = connect(&store).semaphore("a", 4).wait(SECOND);

    let error = semaphore.try_acquire_many(3).await.unwrap_err();
    assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::TimedOut, false));
    assert!(error.is_retryable() && error.to_string().contains("are free"), "{error}");

    let error = semaphore.acquire_many(3).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Contended);
    assert!(error.to_string().contains("other calls for several permits were ahead"), "{error}");

    let _others = [semaphore.acquire().await.unwrap(), semaphore.acquire().await.unwrap()];
    assert!(semaphore.try_acquire_many(3).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn call_with_a_short_limit_gets_its_try() {
    for limit in [1, 30, 50, 200, 280].map(Duration::from_millis) {
        let store = distant_store();
        let _gate = block_gate(&store, SECOND).await;
        let result = connect(&store).semaphore("a", 100).wait(limit).acquire_many(10).await;
        assert!(result.is_ok(), "with a limit of {limit:?}: {result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn try_in_flight_is_used_when_the_gate_is_granted() {
    let store = distant_store();
    let gate = block_gate(&store, SECOND).await;
    let locks = connect(&store);
    let call = tokio::spawn(locks.semaphore("a", 4).acquire_many(2));
    sleep(HEAD_START).await;
    store.script(Call::Request, [Disturbance::DelayReply(SECOND), Disturbance::DelayReply(SECOND)]);
    sleep(HEAD_START).await;
    drop(gate);
    let _permits = call.await.unwrap().unwrap();
    assert_eq!(locks.inspect_in(Space::Permits, "a").await.unwrap().len(), 2);
    assert_eq!(locks.inspect_in(Space::Permits, GATE).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn unanswered_try_is_reported_as_an_outage() {
    let store = distant_store();
    let _gate = block_gate(&store, SECOND).await;
    let call = tokio::spawn(connect(&store).semaphore("a", 4).wait(SECOND).acquire_many(2));
    sleep(HEAD_START).await;
    store.script(Call::Request, [Disturbance::Hang]);
    assert_eq!(call.await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
}

#[test]
fn calls_are_prompt_again_after_a_burst() {
    seeded(async {
        let semaphore = connect(&distant_store()).semaphore("a", 100).wait(4 * SECOND);
        let mut calls = Vec::new();
        for number in 0..340 {
            let semaphore = semaphore.clone();
            calls.push(tokio::spawn(async move {
                let began = Instant::now();
                let _permits = semaphore.acquire_many(2 + number % 8).await.unwrap();
                let waited = began.elapsed();
                sleep(5 * ROUND_TRIP).await;
                waited
            }));
            if number >= 40 {
                sleep(ROUND_TRIP).await;
            }
        }
        let waits = Vec::from_iter(join_all(calls).await.into_iter().map(Result::unwrap));
        assert_eq!(waits[300..], [2 * ROUND_TRIP; 40]);
    });
}

#[tokio::test(start_paused = true)]
async fn simultaneous_tries_take_free_permits_together() {
    let semaphore = connect(&distant_store()).semaphore("a", 100);
    let began = Instant::now();
    let tries = join_all((0..60).map(|_| semaphore.try_acquire_many(2))).await;
    assert_eq!(tries.iter().filter(|tried| tried.as_ref().unwrap().is_some()).count(), 50);
    assert_eq!(began.elapsed(), 2 * ROUND_TRIP);
}

#[tokio::test(start_paused = true)]
async fn tries_that_split_the_free_permits_try_again_in_turn() {
    let store = distant_store();
    let _others = connect(&store).semaphore("a", 4).acquire_many(2).await.unwrap();
    store.script(Call::Request, [1, 3, 2, 4].map(|millis| Disturbance::Delay(Duration::from_millis(millis))));
    let tries = join_all((0..2).map(|_| connect(&store).semaphore("a", 4).try_acquire_many(2))).await;
    assert_eq!(tries.iter().filter(|tried| tried.as_ref().unwrap().is_some()).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn try_that_does_not_fit_takes_the_free_permits_only_once() {
    let store = distant_store();
    let semaphore = connect(&store).semaphore("a", 8);
    let _others = semaphore.acquire_many(5).await.unwrap();
    let earlier_requests = store.calls(Call::Request);
    let began = Instant::now();
    assert!(semaphore.try_acquire_many(4).await.unwrap().is_none());
    assert_eq!(store.calls(Call::Request) - earlier_requests, 4);
    assert_eq!(began.elapsed(), 4 * ROUND_TRIP);
}

#[tokio::test(start_paused = true)]
async fn last_try_takes_permits_that_were_freed_during_the_wait() {
    for waited in [SECOND / 10, SECOND] {
        let store = distant_store();
        let whole = connect(&store).semaphore("a", 1).acquire().await.unwrap();
        let _gate = block_gate(&store, waited).await;
        let call = tokio::spawn(connect(&store).semaphore("a", 8).wait(2 * SECOND).acquire_many(2));
        sleep(SECOND).await;
        whole.release().await.unwrap();
        let result = call.await.unwrap();
        assert!(result.is_ok(), "behind a wait of {waited:?}: {result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_last_try_keeps_no_permit() {
    let store = distant_store();
    let locks = connect(&store);
    let _others = locks.semaphore("a", 4).acquire_many(3).await.unwrap();
    let _gate = block_gate(&store, SECOND / 10).await;
    let error = connect(&store).semaphore("a", 4).wait(SECOND).acquire_many(2).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Contended);
    sleep(ROUND_TRIP).await;
    assert_eq!(locks.inspect_in(Space::Permits, "a").await.unwrap().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn try_returns_no_permit_that_expired_during_the_release_of_the_gate() {
    let store = distant_store();
    store.always(Call::Release, Disturbance::Hang);
    store.always(Call::Renew, Disturbance::Hang);
    let tried = connect(&store).semaphore("a", 4).ttl(4 * SECOND).try_acquire_many(3).await;
    assert_eq!(tried.unwrap_err().kind(), ErrorKind::TimedOut);
}
