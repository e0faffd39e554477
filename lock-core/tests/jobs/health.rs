//! The health of a job, in paused time.

use std::time::Duration;

use lock_core::testing::TestStore;
use lock_core::{ErrorKind, JobState};
use tokio::time::sleep;

use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, MINUTE, add_line, health, hourly, job, marks, rewrite, start, store, succeed, time};

#[tokio::test(start_paused = true)]
async fn failure_stands_until_a_later_run_has_succeeded() {
    let store = store();
    start(hourly(&store)).await.fail("broken").await.unwrap();
    let retry = start(hourly(&store).retry()).await;
    assert_eq!(health(&store).await.state, JobState::Failed);
    retry.fail("broken").await.unwrap();

    sleep(HOUR).await;
    let next = start(hourly(&store)).await;
    let status = health(&store).await;
    assert_eq!((status.state, status.period.as_str()), (JobState::Failed, "2027-03-01T03:00:00+00:00"));
    next.succeed().await.unwrap();
    assert_eq!(health(&store).await.state, JobState::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn default_grace_fits_the_schedule() {
    for (text, period, grace) in [
        ("* * * * *", MINUTE, 30 * SECOND),
        ("*/5 * * * *", 5 * MINUTE, 150 * SECOND),
        ("@daily", 24 * HOUR, 5 * MINUTE),
        ("1d", 24 * HOUR, 5 * MINUTE),
    ] {
        let store = TestStore::new().at_time(time("2027-03-01T00:00Z"));
        succeed(job(&store, text)).await;
        sleep(period + grace - SECOND).await;
        assert_eq!(health(&store).await.state, JobState::Succeeded, "{text}");
        sleep(2 * SECOND).await;
        assert_eq!(health(&store).await.state, JobState::Missed, "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn covered_miss_keeps_its_mark() {
    let store = store();
    succeed(hourly(&store)).await;
    sleep(3 * HOUR).await;
    let run = start(hourly(&store)).await;
    let status = health(&store).await;
    assert_eq!((status.state, status.problems_since_success()), (JobState::Missed, 2));
    run.succeed().await.unwrap();

    assert_eq!(marks(&store).await, [JobState::Succeeded, JobState::Missed, JobState::Missed, JobState::Succeeded]);
    let status = health(&store).await;
    assert_eq!(status.problem_since(time("2027-03-01T05:04Z")).unwrap().period, "2027-03-01T05:00:00+00:00");
    assert!(status.state.is_healthy() && status.problem_since(time("2027-03-01T05:06Z")).is_none());
}

#[tokio::test(start_paused = true)]
async fn dropped_records_are_not_taken_for_misses() {
    let store = store();
    job(&store, "* * * * *").declare().await.unwrap();
    add_line(&store, "*/30 * * * * *").await;
    for _ in 0..100 {
        succeed(job(&store, "* * * * *")).await;
        succeed(job(&store, "*/30 * * * * *")).await;
        sleep(30 * SECOND).await;
        succeed(job(&store, "*/30 * * * * *")).await;
        sleep(30 * SECOND).await;
    }
    for status in store.locks().job_health("job", None).await.unwrap() {
        assert!(status.due_runs.iter().all(|due| due.state == JobState::Succeeded), "{status:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn run_from_the_future_is_unhealthy() {
    for (lead, state) in [(Duration::from_secs(30), JobState::Succeeded), (24 * HOUR, JobState::Future)] {
        let store = store();
        succeed(hourly(&store.clone().at_time(time("2027-03-01T03:00Z") + lead))).await;
        let status = health(&store).await;
        assert_eq!((status.state, status.future_run.is_some()), (state, state == JobState::Future));
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_run_is_not_missed_during_the_handover() {
    let store = store();
    let slow = start(hourly(&store)).await;
    sleep(70 * MINUTE).await;
    slow.succeed().await.unwrap();
    assert_eq!(health(&store).await.state, JobState::Blocked);
    sleep(MINUTE).await;
    assert_eq!(health(&store).await.state, JobState::Missed);
}

#[tokio::test(start_paused = true)]
async fn success_of_a_future_time_hides_no_miss() {
    let store = store();
    succeed(hourly(&store)).await;
    succeed(hourly(&store).started_at(time("2027-03-02T03:00Z"))).await;
    sleep(90 * MINUTE).await;
    assert_eq!(health(&store).await.state, JobState::Missed);
}

#[tokio::test(start_paused = true)]
async fn damaged_records_are_reported() {
    let damages: [fn(&mut serde_json::Value); 2] = [
        // This record seems to span every planned time since 1970.
        |text| {
            text["runs"][0]["period_start_ms"] = 0.into();
            text["runs"][0]["schedule"] = "0 */2 * * *".into();
        },
        |text| text["schedules"] = serde_json::json!([text["schedules"][0], text["schedules"][0]]),
    ];
    for damage in damages {
        let store = store();
        succeed(hourly(&store)).await;
        rewrite(&store, damage).await;
        let error = store.locks().job_health("job", None).await.unwrap_err();
        let message = error.to_string();
        assert!(
            error.kind() == ErrorKind::Protocol && message.contains("damaged") && message.contains("\"job\""),
            "{error}"
        );
    }
}
