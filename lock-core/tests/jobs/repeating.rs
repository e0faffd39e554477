//! [`Job::repeat`] after a restart of its process, and after its clock was set back.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use lock_core::testing::TestStore;
use lock_core::{FencedGuard, Job, Run, Start};
use tokio::time::sleep;

use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, MINUTE, fail_all_calls, schedule, time};

/// A store whose clock is a minute past the planned time of [`hourly`].
fn store() -> TestStore {
    TestStore::new().at_time(time("2027-03-01T03:01Z"))
}

fn hourly(store: &TestStore) -> Job<FencedGuard> {
    store.locks().lock("job").on_schedule(schedule("0 * * * *", "UTC"))
}

async fn start(job: Job<FencedGuard>) -> Run<FencedGuard> {
    match job.start().await.unwrap() {
        Start::Started(run) => run,
        Start::Skipped(run) => panic!("skipped for {run:?}"),
    }
}

/// The runs of some loops, each as its planned time of day and its attempt: `03:00 2`.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    fn repeat(&self, job: Job<FencedGuard>) {
        let log = self.clone();
        tokio::spawn(job.repeat(move |run| {
            log.0.lock().unwrap().push(format!("{} {}", &run.period()[11..16], run.attempt()));
            async { Ok::<_, Infallible>(()) }
        }));
    }

    fn runs(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }
}

#[tokio::test(start_paused = true)]
async fn restarted_loops_retry_a_failed_or_abandoned_run_once() {
    for is_abandoned in [false, true] {
        let store = store();
        let run = start(hourly(&store)).await;
        if is_abandoned {
            drop(run);
        } else {
            run.fail("interrupted").await.unwrap();
        }
        let log = Log::default();
        log.repeat(hourly(&store).retry());
        log.repeat(hourly(&store).retry());
        sleep(HOUR).await;
        assert_eq!(log.runs(), ["03:00 2", "04:00 1"], "abandoned: {is_abandoned}");
    }
}

#[tokio::test(start_paused = true)]
async fn restarted_loop_starts_no_run_that_is_not_due() {
    let never_started = store();
    let succeeded = store();
    start(hourly(&succeeded)).await.succeed().await.unwrap();
    let failed = store();
    drop(start(hourly(&failed)).await);
    let exhausted = store();
    for _ in 0..3 {
        drop(start(hourly(&exhausted).retry()).await);
    }
    let log = Log::default();
    for job in [hourly(&never_started).retry(), hourly(&succeeded).retry(), hourly(&failed), hourly(&exhausted).retry()]
    {
        log.repeat(job);
    }
    sleep(HOUR).await;
    assert_eq!(log.runs(), ["04:00 1"; 4]);
}

#[tokio::test(start_paused = true)]
async fn replacement_that_starts_first_takes_over_the_run() {
    let store = store();
    let log = Log::default();
    log.repeat(hourly(&store).retry());
    sleep(SECOND / 2).await;
    let run = start(hourly(&store)).await;
    sleep(10 * MINUTE).await;
    assert_eq!(log.runs(), [""; 0]);
    run.fail("interrupted").await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(log.runs(), ["03:00 2"]);
}

#[tokio::test(start_paused = true)]
async fn loop_restarted_during_an_outage_retries_afterwards() {
    let store = store();
    start(hourly(&store)).await.fail("interrupted").await.unwrap();
    fail_all_calls(&store);
    let log = Log::default();
    log.repeat(hourly(&store).retry());
    sleep(10 * MINUTE).await;
    store.heal();
    sleep(2 * MINUTE).await;
    assert_eq!(log.runs(), ["03:00 2"]);
}

#[tokio::test(start_paused = true)]
async fn loop_follows_a_clock_that_was_set_back_since_its_start() {
    let store = store();
    let log = Log::default();
    log.repeat(hourly(&store).started_at(time("2027-03-01T05:01Z")));
    sleep(2 * HOUR).await;
    assert_eq!(log.runs(), ["04:00 1", "05:00 1"]);
}
