//! Calls about run records that wait behind each other.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::{ErrorKind, Locks, MemoryStore};
use tokio::time::{Instant, sleep};

use crate::fixture::SECOND;

const JOBS: u32 = 20;

/// A store that answers the first calls of this kind one after the other, each within the call timeout.
fn congested(call: Call) -> (Arc<Faulty>, Locks) {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.script(call, (1..=JOBS).map(|place| Disturbance::Delay(place * 3 * SECOND)));
    (store.clone(), Locks::builder_of(store).build())
}

#[tokio::test(start_paused = true)]
async fn reads_wait_while_earlier_ones_are_answered() {
    let (_, locks) = congested(Call::ReadRuns);
    for runs in join_all((0..JOBS).map(|number| locks.runs(number.to_string()))).await {
        assert!(runs.unwrap().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn starts_wait_while_earlier_ones_are_recorded() {
    let (store, locks) = congested(Call::ReplaceRuns);
    let jobs: Vec<_> = (0..JOBS).map(|number| locks.lock(number.to_string()).once_for("monday")).collect();
    for result in join_all(jobs.iter().map(|job| job.run_once(async |_| Ok::<_, ()>(())))).await {
        assert!(result.unwrap().into_option().is_some());
    }
    assert_eq!(store.calls(Call::ReplaceRuns), 2 * jobs.len(), "a write was repeated");
}

#[tokio::test(start_paused = true)]
async fn lost_call_times_out_while_later_ones_are_answered() {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.script(Call::ReadRuns, [Disturbance::Hang]);
    let locks = Locks::builder_of(store).build();
    let started = Instant::now();
    let later = async {
        loop {
            sleep(Duration::from_millis(100)).await;
            locks.runs("other").await.unwrap();
        }
    };
    tokio::select! {
        lost = locks.runs("job") => assert_eq!(lost.unwrap_err().kind(), ErrorKind::TimedOut),
        () = later => {}
    }
    assert_eq!(started.elapsed(), Locks::DEFAULT_CALL_TIMEOUT);
}
