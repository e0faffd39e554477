//! Far more callers than a lock can serve: a wait limit sheds the excess, and the lock keeps its rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use libtest_mimic::Trial;
use store_tests::fixture::{Fixture, Needs};
use tokio::task::JoinSet;

use crate::in_process::trial;

const HANDLES: usize = 3;
const ARRIVALS_PER_SECOND: u32 = 400;
const WORK: Duration = Duration::from_millis(50);
const WAIT_LIMIT: Duration = Duration::from_secs(1);
/// The first callers give up only after their limit.
const WARM_UP_SECONDS: u32 = 2;
const MEASURED_SECONDS: u32 = 6;

pub(crate) fn trials() -> Vec<Trial> {
    let title = |store: &str| format!("overload on {store}: callers with a wait limit keep half of the lock's rate");
    ["etcd", "postgres"].into_iter().map(|store| trial(title(store), move || compare_rates(store))).collect()
}

async fn compare_rates(store: &str) {
    let unlimited = sections_per_second(Fixture::of(store), None).await;
    let limited = sections_per_second(Fixture::of(store), Some(WAIT_LIMIT)).await;
    println!("{store}: sections in each second: {unlimited:?} without a limit, {limited:?} with {WAIT_LIMIT:?}");
    let unlimited: u32 = unlimited.iter().sum();
    let limited: u32 = limited.iter().sum();
    assert!(unlimited > 0, "no caller was served even without a limit");
    assert!(limited * 2 >= unlimited, "{limited} sections with a limit, and {unlimited} without");
}

/// Uses a new server, so that the waiters of an earlier measurement do not load it.
async fn sections_per_second(fixture: &Fixture, limit: Option<Duration>) -> Vec<u32> {
    let deployment = fixture.make(Needs::Nothing);
    deployment.init().await;
    let mut handles = Vec::new();
    for _ in 0..HANDLES {
        handles.push(leasehold::connect(deployment.url().unwrap()).await.unwrap());
    }
    let done = Arc::new(AtomicU32::new(0));
    let mut callers = JoinSet::new();
    let mut arrivals = tokio::time::interval(Duration::from_secs(1) / ARRIVALS_PER_SECOND);
    let mut counts = Vec::new();
    for _ in 0..WARM_UP_SECONDS + MEASURED_SECONDS {
        for locks in handles.iter().cycle().take(ARRIVALS_PER_SECOND as usize) {
            arrivals.tick().await;
            let lock = match limit {
                Some(limit) => locks.lock("stock").wait(limit),
                None => locks.lock("stock"),
            };
            let done = done.clone();
            callers.spawn(lock.run_owned(move |_| async move {
                tokio::time::sleep(WORK).await;
                done.fetch_add(1, Ordering::Relaxed);
            }));
        }
        counts.push(done.swap(0, Ordering::Relaxed));
    }
    callers.shutdown().await;
    for locks in handles {
        locks.close().await;
    }
    counts.split_off(WARM_UP_SECONDS as usize)
}
