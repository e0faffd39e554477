//! Stored schedules: declaring, replacing and retiring them. In paused time.

use std::time::Duration;

use lock_core::testing::TestStore;
use lock_core::{ErrorKind, JobState, LockName, LockStore as _, RunOutcome};
use tokio::time::sleep;
use tracing::Level;

use crate::events::logged;
use crate::jobs::helpers::{
    HOUR, MINUTE, add_line, fail_all_calls, health, hourly, job, marks, schedule, start, store, succeed, time,
};
use crate::jobs::steering::{repeat_for, skip, store_with_a_run};

/// Rewrites the text without `schedules`, as version 0.1.2 stored it.
async fn drop_definitions(store: &TestStore) {
    let runs = store.run_store().unwrap();
    let name = LockName::new("job").unwrap();
    let before = runs.read_runs(&name).await.unwrap().unwrap();
    let mut stored: serde_json::Value = serde_json::from_str(&before.text).unwrap();
    stored.as_object_mut().unwrap().remove("schedules").unwrap();
    assert!(runs.replace_runs(&name, None, Some(&before), Some(&stored.to_string())).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn declared_job_is_new_can_be_paused_and_becomes_missed() {
    let store = store();
    hourly(&store).declare().await.unwrap();
    let status = health(&store).await;
    assert_eq!((status.state, status.next_run), (JobState::New, Some(time("2027-03-01T04:00Z"))));
    assert_eq!(status.runs[0].outcome, RunOutcome::Skipped);
    assert!(store.locks().pause_job("job", 90 * MINUTE).await.unwrap());

    sleep(130 * MINUTE).await;
    hourly(&store).declare().await.unwrap();
    assert_eq!(marks(&store).await, [JobState::Missed, JobState::Skipped]);
    assert_eq!(store.locks().jobs().await.unwrap().len(), 1);
    assert_eq!(store.locks().runs("job").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn loop_stores_its_schedule_after_an_outage() {
    let store = store();
    fail_all_calls(&store);
    let heal = async {
        sleep(10 * MINUTE).await;
        store.heal();
    };
    tokio::join!(repeat_for(20, hourly(&store)), heal);
    assert_eq!(health(&store).await.state, JobState::New);
}

#[tokio::test(start_paused = true)]
async fn two_schedules_on_one_name_are_both_caught_up() {
    let store = store_with_a_run().await;
    let second = || job(&store, "15 * * * *").catch_up();
    add_line(&store, "15 * * * *").await;
    assert!(repeat_for(1, second()).await.is_empty());
    for hour in 4..8 {
        sleep(HOUR).await;
        assert_eq!(repeat_for(1, hourly(&store).catch_up()).await, [format!("0{hour}:00")]);
        assert_eq!(repeat_for(1, second()).await, [format!("0{hour}:15")]);
    }
}

#[tokio::test(start_paused = true)]
async fn run_that_moves_into_the_past_is_caught_up_after_a_declaration() {
    let store = store_with_a_run().await;
    sleep(25 * MINUTE).await;
    job(&store, "50 * * * *").declare().await.unwrap();
    assert_eq!(repeat_for(1, job(&store, "50 * * * *").catch_up()).await, ["03:50"]);
    job(&store, "50 * * * *").declare_replacing(&schedule("@hourly", "UTC")).await.unwrap();
    assert!(repeat_for(1, job(&store, "50 * * * *").catch_up()).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn replacement_at_any_time_runs_each_hour_once() {
    for (old, new) in [("20 * * * *", "40 * * * *"), ("40 * * * *", "20 * * * *")] {
        for minute in (60..120).step_by(5) {
            let store = store();
            let deploy = async {
                sleep(minute * MINUTE).await;
                for _ in 0..2 {
                    job(&store, new).declare_replacing(&schedule(old, "UTC")).await.unwrap();
                }
                repeat_for(180 - minute, job(&store, new).catch_up()).await
            };
            // One host keeps the old line.
            let (mut times, later) = tokio::join!(repeat_for(180, job(&store, old)), deploy);
            times.extend(later);
            let hours: Vec<_> = times.iter().map(|time| &time[..2]).collect();
            assert_eq!(hours, ["03", "04", "05"], "{old} to {new} after {minute} minutes: {times:?}");
            let statuses = store.locks().job_health("job", None).await.unwrap();
            assert!(statuses.len() == 1 && statuses[0].state.is_healthy(), "{statuses:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn replaced_schedule_is_skipped_only_while_its_successor_is_monitored() {
    let store = store_with_a_run().await;
    let new = job(&store, "15 * * * *");
    assert_eq!(new.declare_replacing(&schedule("@daily", "UTC")).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    new.declare_replacing(&schedule("@hourly", "UTC")).await.unwrap();
    assert!(repeat_for(60, hourly(&store)).await.is_empty());
    assert_eq!(health(&store).await.state, JobState::Missed);
    assert!(store.locks().retire_job("job", None).await.unwrap());
    succeed(hourly(&store)).await;
}

#[tokio::test(start_paused = true)]
async fn retired_job_keeps_its_records_and_returns_with_its_next_run() {
    let store = store_with_a_run().await;
    assert!(store.locks().retire_job("job", None).await.unwrap());
    assert!(!store.locks().retire_job("job", None).await.unwrap());
    assert_eq!(skip(hourly(&store)).await.outcome, RunOutcome::Succeeded);
    sleep(5 * HOUR).await;
    assert!(store.locks().jobs().await.unwrap().is_empty());
    succeed(hourly(&store)).await;
    assert_eq!(marks(&store).await, [JobState::Succeeded; 2]);
}

#[tokio::test(start_paused = true)]
async fn unhealthy_job_is_pruned_only_after_it_is_retired() {
    let store = store_with_a_run().await;
    let locks = store.locks();
    start(locks.lock("import").once_for("a")).await.fail("broken").await.unwrap();
    sleep(9 * HOUR).await;
    assert_eq!(locks.prune_runs(HOUR).await.unwrap(), 0);
    for name in ["job", "import"] {
        assert!(locks.retire_job(name, None).await.unwrap());
    }
    assert_eq!(locks.prune_runs(Duration::ZERO).await.unwrap(), 2);
    assert!(store.run_store().unwrap().list_runs(None, 9).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn dropped_failures_are_neither_missed_nor_run_again() {
    for is_rewritten in [false, true] {
        let store = store_with_a_run().await;
        for _ in 0..70 {
            sleep(HOUR).await;
            start(hourly(&store)).await.fail("broken").await.unwrap();
        }
        if is_rewritten {
            drop_definitions(&store).await;
        }
        assert!(!marks(&store).await.contains(&JobState::Missed));
        assert!(store.locks().clear_run("job", &health(&store).await.period).await.unwrap());
        let error = hourly(&store).at(time("2027-03-01T06:00Z")).start().await.unwrap_err();
        assert!(error.to_string().contains("may have run"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_grace_overrides_the_monitor_and_may_exceed_the_period() {
    let store = store();
    succeed(hourly(&store).missed_after(90 * MINUTE)).await;
    sleep(149 * MINUTE).await;
    assert_eq!(store.locks().job_health("job", Some(MINUTE)).await.unwrap()[0].state, JobState::Succeeded);
    sleep(2 * MINUTE).await;
    assert_eq!(marks(&store).await, [JobState::Missed, JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn start_is_blocked_only_while_it_waits() {
    let store = store_with_a_run().await;
    let _held = store.locks().lock("database").acquire().await.unwrap();
    sleep(30 * MINUTE).await;
    let job = hourly(&store).also(store.locks().lock("database"));
    let waiter = tokio::spawn(async move { job.start().await });
    sleep(30 * MINUTE).await;
    let status = health(&store).await;
    assert!(status.state == JobState::Blocked && status.due_runs[0].is_waiting, "{status:?}");
    waiter.abort();
    sleep(16 * MINUTE).await;
    assert_eq!(health(&store).await.state, JobState::Missed);
}

#[tokio::test(start_paused = true)]
async fn run_by_hand_makes_planned_times_due_only_without_an_active_schedule() {
    let store = store();
    job(&store, "@daily").declare().await.unwrap();
    succeed(hourly(&store).at(time("2027-03-01T03:00Z"))).await;
    sleep(5 * HOUR).await;
    let status = store.locks().job_health("job", None).await.unwrap().remove(1);
    assert_eq!((status.state, status.next_run), (JobState::Succeeded, None));

    assert!(store.locks().retire_job("job", Some(&schedule("@daily", "UTC"))).await.unwrap());
    let states = async || {
        let statuses = store.locks().job_health("job", None).await.unwrap();
        statuses.iter().map(|status| status.state).collect::<Vec<_>>()
    };
    assert_eq!(states().await, [JobState::Succeeded]);
    succeed(job(&store, "30 * * * *").at(time("2027-03-01T07:30Z"))).await;
    sleep(HOUR).await;
    assert_eq!(states().await, [JobState::Missed, JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn retiring_a_schedule_keeps_the_failure_of_one_that_ran_by_hand() {
    let store = store();
    job(&store, "@daily").declare().await.unwrap();
    start(hourly(&store).at(time("2027-03-01T03:00Z"))).await.fail("no disk").await.unwrap();
    sleep(MINUTE).await;
    assert!(store.locks().retire_job("job", Some(&schedule("@daily", "UTC"))).await.unwrap());
    assert_eq!(health(&store).await.state, JobState::Failed);
}

#[tokio::test(start_paused = true)]
async fn job_that_only_ran_by_hand_catches_up_only_later_times() {
    let store = store();
    sleep(10 * MINUTE).await;
    succeed(hourly(&store).at(time("2027-03-01T01:00Z"))).await;
    sleep(MINUTE).await;
    assert!(repeat_for(1, hourly(&store).catch_up()).await.is_empty());
    sleep(HOUR).await;
    assert_eq!(repeat_for(1, hourly(&store).catch_up()).await, ["04:00"]);
}

#[test]
fn loop_on_a_store_without_its_schedule_catches_up_nothing() {
    let log = logged(Level::WARN, async {
        let store = store();
        sleep(10 * MINUTE).await;
        assert!(repeat_for(1, hourly(&store).catch_up()).await.is_empty());
        assert_eq!(health(&store).await.state, JobState::New);
        sleep(HOUR).await;
        assert_eq!(repeat_for(1, hourly(&store).catch_up()).await, ["04:00"]);
    });
    assert!(log.lines().count() == 1 && log.contains("may have run elsewhere") && !log.contains("--replaces"), "{log}");
}

#[tokio::test(start_paused = true)]
async fn retired_job_catches_up_nothing() {
    let store = store_with_a_run().await;
    assert!(store.locks().retire_job("job", None).await.unwrap());
    sleep(HOUR).await;
    assert!(repeat_for(1, hourly(&store).catch_up()).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn time_that_comes_while_a_new_loop_connects_runs() {
    let store = store();
    sleep(MINUTE).await;
    assert_eq!(repeat_for(1, hourly(&store).catch_up().launched_at(time("2027-03-01T02:59:58Z"))).await, ["03:00"]);
}

#[tokio::test(start_paused = true)]
async fn schedule_that_is_stored_as_run_by_hand_never_becomes_due() {
    let store = store();
    succeed(hourly(&store).at(time("2027-03-01T01:00Z"))).await;
    // This is what version 0.1.3 stores.
    let runs = store.run_store().unwrap();
    let name = LockName::new("job").unwrap();
    let before = runs.read_runs(&name).await.unwrap().unwrap();
    let text = before.text.replace("active", "by-hand");
    assert!(runs.replace_runs(&name, None, Some(&before), Some(&text)).await.unwrap());

    sleep(5 * HOUR).await;
    assert_eq!(marks(&store).await, [JobState::Succeeded]);
    succeed(hourly(&store).at(time("2027-03-01T02:00Z"))).await;
    sleep(5 * HOUR).await;
    assert_eq!(marks(&store).await, [JobState::Succeeded; 2]);
}

#[tokio::test(start_paused = true)]
async fn clearing_a_schedule_leaves_one_that_ran_by_hand_as_it_is() {
    let store = store();
    job(&store, "@daily").declare().await.unwrap();
    start(hourly(&store).at(time("2027-03-01T03:00Z"))).await.fail("no disk").await.unwrap();
    assert!(store.locks().clear_schedule("job", &schedule("@daily", "UTC")).await.unwrap());
    sleep(5 * HOUR).await;
    assert_eq!(marks(&store).await, [JobState::Failed]);
}
