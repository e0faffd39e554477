//! Runs by hand, pauses and edits of a schedule, in paused time.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use lock_core::testing::TestStore;
use lock_core::{ErrorKind, FencedGuard, Job, JobState, RunOutcome, RunRecord, Start};
use tokio::time::sleep;

use crate::jobs::helpers::{HOUR, MINUTE, health, hourly, job, marks, schedule, start, store, succeed, time};

pub(crate) async fn skip(job: Job<FencedGuard>) -> RunRecord {
    match job.start().await.unwrap() {
        Start::Started(run) => panic!("started {run:?}"),
        Start::Skipped(run) => run,
    }
}

/// Repeats the job for this many minutes, and returns the planned times of day that ran.
pub(crate) async fn repeat_for(minutes: u32, job: Job<FencedGuard>) -> Vec<String> {
    let times = Arc::new(Mutex::new(Vec::new()));
    let repeating = job.repeat(|run| {
        times.lock().unwrap().push(run.period()[11..16].to_owned());
        async { Ok::<_, Infallible>(()) }
    });
    tokio::time::timeout(minutes * MINUTE, repeating).await.unwrap_err();
    times.lock().unwrap().clone()
}

/// A store in which the run of 03:00 has succeeded, and whose clock shows 03:30.
pub(crate) async fn store_with_a_run() -> TestStore {
    let store = store();
    succeed(hourly(&store)).await;
    sleep(30 * MINUTE).await;
    store
}

#[tokio::test(start_paused = true)]
async fn missed_time_runs_by_hand_once() {
    let store = store_with_a_run().await;
    sleep(2 * HOUR).await;
    let older = || hourly(&store).at(time("2027-03-01T04:00Z"));
    succeed(older()).await;
    assert_eq!(skip(older()).await.outcome, RunOutcome::Succeeded);
    assert_eq!(health(&store).await.state, JobState::Missed);

    succeed(hourly(&store).at(time("2027-03-01T05:00Z"))).await;
    assert_eq!(marks(&store).await, [JobState::Succeeded; 3]);
}

#[tokio::test(start_paused = true)]
async fn failed_repetition_of_a_success_is_not_retried() {
    let store = store_with_a_run().await;
    for attempt in [2, 3] {
        let run = start(hourly(&store).at(time("2027-03-01T03:00Z")).again()).await;
        assert_eq!(run.attempt(), attempt);
        run.fail("broken").await.unwrap();
        assert_eq!(skip(hourly(&store).max_attempts(9)).await.attempt, attempt);
    }
}

#[tokio::test(start_paused = true)]
async fn repeating_the_only_run_hides_no_later_miss() {
    let store = store();
    succeed(job(&store, "1h")).await;
    sleep(90 * MINUTE).await;
    succeed(job(&store, "1h").at(time("2027-03-01T03:00Z")).again()).await;
    assert_eq!(marks(&store).await, [JobState::Missed, JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn time_that_is_unplanned_early_or_forgotten_is_refused() {
    let store = store();
    for _ in 0..70 {
        succeed(hourly(&store)).await;
        sleep(HOUR).await;
    }
    for (at, expected) in [
        ("2027-03-03T03:30Z", "the nearest are 2027-03-03T03:00:00+00:00 and 2027-03-03T04:00:00+00:00"),
        ("2027-03-05T03:00Z", "not due yet"),
        ("2027-03-01T04:00Z", "may have run"),
    ] {
        let error = hourly(&store).at(time(at)).start().await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn many_runs_by_hand_do_not_let_the_current_time_run_twice() {
    let store = store();
    succeed(hourly(&store)).await;
    for hours in 1..100 {
        succeed(hourly(&store).at(time("2027-03-01T03:00Z") - hours * HOUR).again()).await;
    }
    assert_eq!(skip(hourly(&store)).await.outcome, RunOutcome::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn pause_skips_planned_times_for_good_without_an_alert() {
    let store = store_with_a_run().await;
    assert!(!store.locks().pause_job("unknown", HOUR).await.unwrap());
    assert!(store.locks().pause_job("job", 2 * HOUR).await.unwrap());
    assert!(repeat_for(110, hourly(&store)).await.is_empty());
    let status = health(&store).await;
    assert_eq!((status.state, status.next_run), (JobState::Paused, Some(time("2027-03-01T06:00Z"))));

    sleep(20 * MINUTE).await;
    assert_eq!(repeat_for(30, hourly(&store).catch_up()).await, ["06:00"]);
    assert_eq!(marks(&store).await, [JobState::Succeeded, JobState::Skipped, JobState::Skipped, JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn resume_ends_a_pause_in_which_only_a_start_by_hand_ran() {
    let store = store_with_a_run().await;
    store.locks().pause_job("job", 24 * HOUR).await.unwrap();
    sleep(HOUR).await;
    assert_eq!(skip(hourly(&store)).await.outcome, RunOutcome::Skipped);
    succeed(hourly(&store).at(time("2027-03-01T04:00Z"))).await;

    assert!(store.locks().resume_job("job").await.unwrap());
    assert!(!store.locks().resume_job("job").await.unwrap());
    assert_eq!(repeat_for(40, hourly(&store)).await, ["05:00"]);
}

#[tokio::test(start_paused = true)]
async fn long_pause_hides_no_earlier_miss() {
    let store = store_with_a_run().await;
    sleep(HOUR).await;
    store.locks().pause_job("job", 1000 * HOUR).await.unwrap();
    sleep(500 * HOUR).await;
    let status = health(&store).await;
    assert_eq!((status.state, status.period.as_str()), (JobState::Missed, "2027-03-01T04:00:00+00:00"));
}

#[tokio::test(start_paused = true)]
async fn catch_up_starts_nothing_from_before_an_edit() {
    let store = store_with_a_run().await;
    let edited = || job(&store, "15 * * * *").catch_up();
    assert!(repeat_for(1, edited()).await.is_empty());
    assert_eq!(repeat_for(50, edited()).await, ["04:15"]);
    // Undoing the edit does not run 04:00.
    assert!(store.locks().retire_job("job", Some(&schedule("0 * * * *", "UTC"))).await.unwrap());
    assert!(repeat_for(1, hourly(&store).catch_up()).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn edited_schedule_catches_up_only_its_later_times() {
    let store = store_with_a_run().await;
    let edited = || job(&store, "15 * * * *").catch_up();
    assert!(repeat_for(1, edited()).await.is_empty());
    assert!(store.locks().clear_schedule("job", &schedule("0 * * * *", "UTC")).await.unwrap());
    assert!(repeat_for(1, edited()).await.is_empty());
    assert!(health(&store).await.state.is_healthy());

    sleep(HOUR).await;
    assert_eq!(repeat_for(1, edited()).await, ["04:15"]);
}

#[tokio::test(start_paused = true)]
async fn catch_up_has_a_limit() {
    let store = store_with_a_run().await;
    sleep(HOUR).await;
    assert!(repeat_for(1, hourly(&store).catch_up_within(20 * MINUTE)).await.is_empty());
    assert_eq!(health(&store).await.state, JobState::Missed);
    assert_eq!(repeat_for(1, hourly(&store).catch_up_within(40 * MINUTE)).await, ["04:00"]);
}

#[tokio::test(start_paused = true)]
async fn pause_excuses_a_period_only_if_it_prevented_the_run() {
    for (minutes, is_started, expected) in
        [(40, false, JobState::Missed), (40, true, JobState::Skipped), (90, false, JobState::Skipped)]
    {
        let store = store();
        let job = || store.locks().lock("job").once_per(lock_core::Period::HOUR);
        succeed(job()).await;
        sleep(30 * MINUTE).await;
        store.locks().pause_job("job", minutes * MINUTE).await.unwrap();
        sleep(35 * MINUTE).await;
        if is_started {
            skip(job()).await;
        }
        sleep(HOUR).await;
        assert_eq!(health(&store).await.state, expected, "{minutes} minutes, started: {is_started}");
    }
}

#[tokio::test(start_paused = true)]
async fn pause_after_a_planned_time_excuses_only_a_regular_start() {
    let store = store_with_a_run().await;
    sleep(31 * MINUTE).await;
    store.locks().pause_job("job", 30 * MINUTE).await.unwrap();
    assert!(repeat_for(19, hourly(&store).catch_up()).await.is_empty());
    assert_eq!(health(&store).await.state, JobState::Missed);
    skip(hourly(&store)).await;
    assert_eq!(marks(&store).await, [JobState::Skipped, JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn many_later_pauses_change_no_earlier_state() {
    let store = store_with_a_run().await;
    store.locks().pause_job("job", HOUR).await.unwrap();
    sleep(100 * MINUTE).await;
    for _ in 0..40 {
        store.locks().pause_job("job", MINUTE / 2).await.unwrap();
        sleep(MINUTE).await;
    }
    assert_eq!(marks(&store).await, [JobState::Missed, JobState::Skipped, JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn long_backfill_runs_each_time_once_in_either_order() {
    for hours in [(1..=90).collect::<Vec<u32>>(), (1..=90).rev().collect()] {
        let store = store();
        for _ in 0..5 {
            succeed(hourly(&store)).await;
            sleep(HOUR).await;
        }
        let by_hand = |hours: u32| hourly(&store).at(time("2027-03-01T03:00Z") - hours * HOUR);
        for hours in &hours {
            succeed(by_hand(*hours)).await;
        }
        for hours in hours {
            assert!(!matches!(by_hand(hours).start().await, Ok(Start::Started(_))), "{hours} ran twice");
        }
    }
}
