//! Where requests for permits race with each other, a call tries without a busy gate only at its limit.

use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::testing::{Call, Disturbance};
use lock_core::*;
use tokio::time::{Instant, sleep};

use super::watched::{SECOND, Watched};

const GATE: &str = "a.leasehold-gate";
const LIMIT: Duration = Duration::from_secs(2);

/// Calls for free permits while the gate is held. Returns the result and the call's duration.
async fn call_at_a_busy_gate(earlier_wait: Option<Duration>) -> (Result<MultiGuard<Permit>>, Duration) {
    let store = Watched::new(MemoryStore::new());
    store.seen.races_for_permits.store(true, Ordering::SeqCst);
    let gate = store.locks().semaphore(GATE, 1);
    let _held = gate.acquire().await.unwrap();
    if let Some(wait) = earlier_wait {
        tokio::spawn(gate.wait(wait).acquire());
    }
    sleep(SECOND / 10).await;
    let began = Instant::now();
    let result = store.locks().semaphore("a", 8).wait(LIMIT).acquire_many(2).await;
    (result, began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn call_takes_free_permits_at_its_limit_once_earlier_waiters_have_gone() {
    for earlier_wait in [None, Some(LIMIT / 2)] {
        let (result, took) = call_at_a_busy_gate(earlier_wait).await;
        assert_eq!((result.unwrap().guards().len(), took), (2, LIMIT), "behind {earlier_wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn call_passes_no_earlier_waiter() {
    let (result, took) = call_at_a_busy_gate(Some(2 * LIMIT)).await;
    assert_eq!((result.unwrap_err().kind(), took), (ErrorKind::Contended, LIMIT));
}

/// The calls of a burst all find the gate idle, and reach their limits together.
#[tokio::test(start_paused = true)]
async fn calls_that_tried_on_arrival_do_not_race_again_at_their_limit() {
    for races in [false, true] {
        let store = Watched::new(MemoryStore::new());
        store.seen.races_for_permits.store(races, Ordering::SeqCst);
        let semaphore = store.locks().semaphore("a", 8);
        let all = semaphore.acquire_many(8).await.unwrap();
        sleep(SECOND).await;

        // The gate is taken while the call's first try is on its way.
        store.script(Call::Request, [Disturbance::Delay(SECOND / 5)]);
        let call = tokio::spawn(store.locks().semaphore("a", 8).wait(LIMIT).acquire_many(2));
        sleep(SECOND / 10).await;
        let _gate = store.locks().semaphore(GATE, 1).acquire().await.unwrap();
        sleep(SECOND).await;
        all.release().await.unwrap();

        let expected = if races { Some(ErrorKind::Contended) } else { None };
        assert_eq!(call.await.unwrap().err().map(|error| error.kind()), expected);
    }
}
