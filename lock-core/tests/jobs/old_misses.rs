//! Misses that are older than a job's records, in paused time.

use std::time::SystemTime;

use lock_core::testing::TestStore;
use lock_core::{FencedGuard, Job, JobState};
use tokio::time::sleep;

use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, MINUTE, health, hourly, job, schedule, start, store, succeed, time};

/// The planned time of the hourly job with this number.
fn hour(number: u32) -> SystemTime {
    time("2027-03-01T03:00Z") + number * HOUR
}

async fn run_for(hours: u32, job: &Job<FencedGuard>) {
    for _ in 0..hours {
        succeed(job.clone()).await;
        sleep(HOUR).await;
    }
}

async fn problem_since(store: &TestStore, since: SystemTime) -> Option<(JobState, SystemTime)> {
    let status = health(store).await;
    assert!(status.state.is_healthy(), "{status:?}");
    status.problem_since(since).map(|due| (due.state, due.scheduled_time.unwrap()))
}

#[tokio::test(start_paused = true)]
async fn outage_is_found_however_many_runs_have_followed() {
    for (missed, later) in [(1, 63), (1, 64), (69, 64), (69, 65), (69, 130)] {
        let store = store();
        run_for(3, &hourly(&store)).await;
        sleep(missed * HOUR).await;
        run_for(later, &hourly(&store)).await;

        let last_miss = hour(2 + missed);
        for since in [hour(0), last_miss] {
            assert_eq!(problem_since(&store, since).await, Some((JobState::Missed, last_miss)), "{missed}, {later}");
        }
        assert_eq!(problem_since(&store, last_miss + HOUR).await, None, "{missed}, {later}");
    }
}

#[tokio::test(start_paused = true)]
async fn miss_before_the_first_run_or_a_change_is_found() {
    let store = store();
    hourly(&store).declare().await.unwrap();
    sleep(2 * HOUR).await;
    run_for(3, &hourly(&store)).await;
    let moved = job(&store, "10 * * * *");
    moved.declare_replacing(&schedule("@hourly", "UTC")).await.unwrap();
    sleep(10 * MINUTE).await;
    run_for(70, &moved).await;
    assert_eq!(problem_since(&store, hour(0)).await, Some((JobState::Missed, hour(1))));
}

#[tokio::test(start_paused = true)]
async fn run_by_hand_ends_an_old_miss() {
    let store = store();
    run_for(1, &hourly(&store)).await;
    sleep(HOUR).await;
    run_for(70, &hourly(&store)).await;
    succeed(hourly(&store).at(hour(1))).await;
    assert_eq!(problem_since(&store, hour(0)).await, None);
}

#[tokio::test(start_paused = true)]
async fn later_of_an_old_miss_and_an_old_failure_is_reported() {
    let store = store();
    start(hourly(&store)).await.fail("broken").await.unwrap();
    sleep(2 * HOUR).await;
    run_for(70, &hourly(&store)).await;
    assert_eq!(problem_since(&store, hour(0)).await, Some((JobState::Missed, hour(1))));
}

#[tokio::test(start_paused = true)]
async fn pauses_are_no_misses_even_if_they_are_forgotten() {
    for pauses in [1, 40] {
        let store = store();
        for _ in 0..pauses {
            run_for(1, &hourly(&store)).await;
            assert!(store.locks().pause_job("job", 150 * MINUTE).await.unwrap());
            sleep(3 * HOUR).await;
        }
        run_for(70, &hourly(&store)).await;
        assert_eq!(problem_since(&store, hour(0)).await, None, "{pauses} pauses");
    }
}

#[tokio::test(start_paused = true)]
async fn regular_pauses_do_not_hide_a_shorter_outage() {
    let store = store();
    let run_and_pause = async || {
        run_for(1, &hourly(&store)).await;
        assert!(store.locks().pause_job("job", 150 * MINUTE).await.unwrap());
        sleep(3 * HOUR).await;
    };
    for _ in 0..17 {
        run_and_pause().await;
    }
    run_for(1, &hourly(&store)).await;
    sleep(HOUR).await;
    run_and_pause().await;
    run_for(70, &hourly(&store)).await;
    assert_eq!(problem_since(&store, hour(0)).await, Some((JobState::Missed, hour(17 * 4 + 1))));
}

#[tokio::test(start_paused = true)]
async fn only_skips_beyond_the_grace_are_misses() {
    for (grace, left_out, expected) in [(90, 1, None), (150, 2, None), (90, 2, Some(hour(1))), (120, 2, Some(hour(1)))]
    {
        for later in [64, 70] {
            let store = store();
            sleep(SECOND).await;
            let job = hourly(&store).missed_after(grace * MINUTE);
            run_for(1, &job).await;
            sleep(left_out * HOUR).await;
            run_for(later, &job).await;
            let missed = problem_since(&store, hour(0)).await.map(|(_, time)| time);
            assert_eq!(missed, expected, "{left_out} left out within {grace} minutes, {later} later runs");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn gaps_of_a_backfill_are_no_misses() {
    let store = store();
    run_for(1, &hourly(&store)).await;
    for back in [10, 20, 30] {
        succeed(hourly(&store).at(hour(0) - back * HOUR)).await;
    }
    run_for(70, &hourly(&store)).await;
    assert_eq!(problem_since(&store, hour(0) - 100 * HOUR).await, None);
}
