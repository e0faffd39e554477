//! Stored texts whose schedules are only in their backup. In paused time.
//!
//! The 0.1.9 command wrote each fixture. Its field `schedules` was then removed, as a write of 0.1.2 does.

use lock_core::testing::TestStore;
use lock_core::{JobState, LockName, LockStore as _, RunOutcome};
use tokio::time::sleep;

use crate::jobs::helpers::{MINUTE, health, hourly, job, marks, store, stored, succeed, time};
use crate::jobs::steering::repeat_for;

/// A store with this text, at this many minutes after 03:00.
async fn store_with(text: &str, minutes: u32) -> TestStore {
    let store = store();
    let name = LockName::new("job").unwrap();
    assert!(store.run_store().unwrap().replace_runs(&name, None, None, Some(text.trim_end())).await.unwrap());
    sleep(minutes * MINUTE).await;
    store
}

/// An hourly job was declared at 03:00, and paused for 90 minutes.
#[tokio::test(start_paused = true)]
async fn declared_job_becomes_missed() {
    let store = store_with(include_str!("fixtures/backup-declared.json"), 1).await;
    let status = health(&store).await;
    assert_eq!((status.state, status.next_run), (JobState::Paused, Some(time("2027-03-01T05:00Z"))));
    sleep(129 * MINUTE).await;
    assert_eq!(marks(&store).await, [JobState::Missed, JobState::Skipped]);
    assert_eq!(store.locks().jobs().await.unwrap().len(), 1);
    assert_eq!(store.locks().runs("job").await.unwrap(), []);
}

/// An hourly job succeeded at 03:00. At 03:30 it was moved to minute 15.
#[tokio::test(start_paused = true)]
async fn replaced_schedule_stays_replaced() {
    let store = store_with(include_str!("fixtures/backup-replaced.json"), 31).await;
    assert!(repeat_for(60, hourly(&store)).await.is_empty());
    assert_eq!(health(&store).await.state, JobState::Missed);
    assert!(store.locks().retire_job("job", None).await.unwrap());
    succeed(hourly(&store)).await;
}

/// An hourly job failed at 03:00, and was then moved to minute 10.
#[tokio::test(start_paused = true)]
async fn inherited_failure_stands() {
    let store = store_with(include_str!("fixtures/backup-inherited.json"), 1).await;
    assert!(repeat_for(30, job(&store, "10 * * * *")).await.is_empty());
    assert_eq!(marks(&store).await, [JobState::Failed]);
}

/// An hourly job with a grace of 90 minutes succeeded at 03:00.
#[tokio::test(start_paused = true)]
async fn grace_is_kept_by_the_write_that_removes_the_backup() {
    let store = store_with(include_str!("fixtures/backup-grace.json"), 1).await;
    assert!(store.locks().pause_job("job", MINUTE).await.unwrap());
    let text = stored(&store).await.unwrap().text;
    assert!(!text.contains("(schedules)"), "{text}");

    let runs = store.locks().runs("job").await.unwrap();
    assert!(runs.len() == 1 && runs[0].outcome == RunOutcome::Succeeded, "{runs:?}");
    sleep(148 * MINUTE).await;
    assert_eq!(health(&store).await.state, JobState::Succeeded);
    sleep(2 * MINUTE).await;
    assert_eq!(marks(&store).await, [JobState::Missed, JobState::Succeeded]);
}
