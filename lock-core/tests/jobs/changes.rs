//! Changes of a schedule in the cases that the reference model leaves out: grace, retention and older versions.

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{ErrorKind, JobState, LockName, LockStore as _};
use tokio::time::sleep;

use crate::jobs::helpers::{HOUR, MINUTE, add_line, health, hourly, job, marks, schedule, start, store, succeed, time};
use crate::jobs::steering::{repeat_for, skip, store_with_a_run};

/// Moves an hourly job from one minute to another.
async fn replace(store: &TestStore, old: u32, new: u32) {
    let old = schedule(&format!("{old} * * * *"), "UTC");
    job(store, &format!("{new} * * * *")).declare_replacing(&old).await.unwrap();
}

/// Rewrites the text as version 0.1.3 does.
async fn drop_lineages(store: &TestStore) {
    let runs = store.run_store().unwrap();
    let name = LockName::new("job").unwrap();
    let before = runs.read_runs(&name).await.unwrap().unwrap();
    assert!(before.text.contains("lineage"));
    let text = before.text.replace("lineage", "unknown");
    assert!(runs.replace_runs(&name, None, Some(&before), Some(&text)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn correction_repeats_no_run_when_a_release_drops_the_lineage() {
    let store = store();
    succeed(hourly(&store)).await;
    for (old, new) in [(0, 10), (10, 15), (15, 20)] {
        sleep(MINUTE).await;
        replace(&store, old, new).await;
        drop_lineages(&store).await;
    }
    assert_eq!(repeat_for(90, job(&store, "20 * * * *")).await, ["04:20"]);
}

#[tokio::test(start_paused = true)]
async fn inherited_failure_survives_a_lost_reply() {
    let store = store();
    start(job(&store, "@hourly")).await.fail("broken").await.unwrap();
    store.script(Call::ReplaceRuns, [Disturbance::FailApplied]);
    replace(&store, 0, 10).await;
    assert!(repeat_for(30, job(&store, "10 * * * *")).await.is_empty());
    assert_eq!(marks(&store).await, [JobState::Failed]);
}

#[tokio::test(start_paused = true)]
async fn dead_job_stays_missed_on_a_slower_schedule() {
    let store = store_with_a_run().await;
    sleep(100 * HOUR).await;
    job(&store, "30 2 * * *").declare_replacing(&schedule("@hourly", "UTC")).await.unwrap();
    assert_eq!(health(&store).await.state, JobState::Missed);
    assert_eq!(repeat_for(24 * 60, job(&store, "30 2 * * *")).await, ["02:30"]);
    assert_eq!(health(&store).await.state, JobState::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn retiring_another_schedule_ends_no_replacement() {
    let store = store_with_a_run().await;
    add_line(&store, "@weekly").await;
    replace(&store, 0, 10).await;
    assert!(store.locks().retire_job("job", Some(&schedule("@weekly", "UTC"))).await.unwrap());
    assert!(repeat_for(60, hourly(&store)).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn clearing_the_predecessor_neither_repeats_nor_misses_its_run() {
    let store = store();
    succeed(hourly(&store)).await;
    sleep(10 * MINUTE).await;
    replace(&store, 0, 20).await;
    assert!(store.locks().clear_schedule("job", &schedule("@hourly", "UTC")).await.unwrap());
    assert_eq!(repeat_for(90, job(&store, "20 * * * *")).await, ["04:20"]);
    assert_eq!(marks(&store).await, [JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn dropped_run_of_a_predecessor_is_neither_missed_nor_run_again() {
    let store = store();
    repeat_for(70 * 60 + 5, hourly(&store)).await;
    replace(&store, 0, 10).await;
    repeat_for(40 * 60, job(&store, "10 * * * *")).await;
    assert!(marks(&store).await.iter().all(|state| *state == JobState::Succeeded));
    let error = job(&store, "10 * * * *").at(time("2027-03-01T06:10Z")).start().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
}

#[tokio::test(start_paused = true)]
async fn many_changes_keep_one_run_in_each_hour() {
    let store = store();
    for _ in 0..30 {
        succeed(hourly(&store)).await;
        replace(&store, 0, 10).await;
        sleep(10 * MINUTE).await;
        skip(job(&store, "10 * * * *")).await;
        sleep(10 * MINUTE).await;
        replace(&store, 10, 0).await;
        sleep(40 * MINUTE).await;
    }
    assert_eq!(marks(&store).await, [JobState::Succeeded; 30]);
}

#[tokio::test(start_paused = true)]
async fn change_within_the_grace_causes_no_miss() {
    let store = store_with_a_run().await;
    sleep(32 * MINUTE).await;
    replace(&store, 0, 20).await;
    sleep(10 * MINUTE).await;
    assert_eq!(marks(&store).await, [JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn loop_in_a_new_zone_neither_misses_nor_catches_up_earlier_times() {
    let store = store();
    repeat_for(18 * 60 + 30, job(&store, "0 */4 * * *")).await;
    let moved = store.locks().lock("job").on_schedule(schedule("0 */4 * * *", "America/New_York"));
    assert!(repeat_for(10, moved.catch_up()).await.is_empty());
    assert_eq!(marks(&store).await, [JobState::Succeeded; 5]);
}

#[tokio::test(start_paused = true)]
async fn run_that_the_grace_lets_a_job_leave_out_never_becomes_a_miss() {
    let store = store();
    for hours in [2, 3, 1] {
        succeed(hourly(&store).missed_after(90 * MINUTE)).await;
        sleep(hours * HOUR).await;
    }
    use JobState::{Missed, Skipped, Succeeded};
    assert_eq!(marks(&store).await, [Succeeded, Skipped, Missed, Succeeded, Skipped, Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn retiring_a_replaced_schedule_ends_its_problems_but_not_its_replacement() {
    let store = store();
    start(hourly(&store)).await.fail("broken").await.unwrap();
    sleep(3 * HOUR).await;
    let old = schedule("@hourly", "UTC");
    job(&store, "@yearly").declare_replacing(&old).await.unwrap();
    assert_eq!(health(&store).await.state, JobState::Missed);
    assert!(store.locks().retire_job("job", Some(&old)).await.unwrap());
    assert!(!store.locks().retire_job("job", Some(&old)).await.unwrap());
    assert!(health(&store).await.state.is_healthy());
    assert!(repeat_for(90, hourly(&store)).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn successor_without_a_lineage_continues_no_unrelated_schedule() {
    let store = store_with_a_run().await;
    add_line(&store, "@weekly").await;
    job(&store, "@monthly").declare_replacing(&schedule("@weekly", "UTC")).await.unwrap();
    sleep(MINUTE).await;
    replace(&store, 0, 10).await;
    drop_lineages(&store).await;
    assert!(store.locks().retire_job("job", Some(&schedule("10 * * * *", "UTC"))).await.unwrap());
    assert_eq!(repeat_for(60, hourly(&store)).await, ["04:00"]);
}

#[tokio::test(start_paused = true)]
async fn change_does_not_extend_a_long_grace() {
    let store = store();
    succeed(hourly(&store).missed_after(5 * HOUR)).await;
    sleep(5 * HOUR).await;
    let moved = store.locks().lock("job").on_schedule(schedule("0 * * * *", "Asia/Kolkata"));
    moved.missed_after(5 * HOUR).declare().await.unwrap();
    sleep(61 * MINUTE).await;
    assert_eq!(marks(&store).await, [JobState::Missed, JobState::Succeeded]);
}

#[tokio::test(start_paused = true)]
async fn change_of_zone_bars_no_start_of_a_successor() {
    for zone in ["UTC", "Asia/Kolkata"] {
        let store = store_with_a_run().await;
        replace(&store, 0, 10).await;
        sleep(3 * HOUR).await;
        let in_zone = |store: &TestStore, zone| store.locks().lock("job").on_schedule(schedule("10 * * * *", zone));
        let fast_clock = store.clone().at_time(time("2027-03-09T00:00Z"));
        in_zone(&fast_clock, "Asia/Kolkata").declare().await.unwrap();
        succeed(in_zone(&store, zone)).await;
        sleep(2 * HOUR).await;
        assert_eq!(health(&store).await.state, JobState::Missed, "{zone}");
    }
}

#[tokio::test(start_paused = true)]
async fn replacing_an_earlier_schedule_ends_the_current_one_too() {
    let store = store_with_a_run().await;
    replace(&store, 0, 10).await;
    replace(&store, 0, 20).await;
    assert_eq!(repeat_for(90, job(&store, "20 * * * *")).await, ["04:20"]);
    let statuses = store.locks().job_health("job", None).await.unwrap();
    assert!(statuses.len() == 1 && statuses[0].state.is_healthy(), "{statuses:?}");
}
