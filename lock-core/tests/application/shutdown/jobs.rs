//! Schedules end, and a run in progress finishes.

use std::future::pending;
use std::time::SystemTime;

use lock_core::testing::TestStore;
use lock_core::*;
use tokio::time::{sleep, timeout};

use super::{GRACE, seconds};
use crate::application::{SECOND, is_free};

fn hosts() -> (FencedLocks, FencedLocks) {
    let store = TestStore::new().at_time(SystemTime::UNIX_EPOCH + 1_800_000_000 * SECOND);
    (store.locks(), store.locks())
}

fn daily(locks: &FencedLocks) -> Job<FencedGuard> {
    locks.lock("billing").on_schedule("0 3 * * *".parse().unwrap())
}

/// A job whose latest planned time is due, so that its loop begins with a run.
async fn overdue(locks: &FencedLocks) -> Job<FencedGuard> {
    let Start::Started(run) = daily(locks).start().await.unwrap() else { panic!("the first start was skipped") };
    run.cancel().await.unwrap();
    daily(locks).catch_up()
}

/// Bills 20 accounts, each once and under its own lock.
async fn bill(locks: FencedLocks) -> Result<()> {
    for account in 0..20 {
        let job = locks.lock(format!("account/{account}")).once_for("today");
        let work = async |_| -> Result<()> {
            sleep(SECOND).await;
            Ok(())
        };
        job.run_owned(work).await?.transpose()?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn scheduled_run_finishes_with_its_further_locks() {
    let (here, there) = hosts();
    let shared = here.clone();
    let repeating = tokio::spawn(overdue(&here).await.repeat(move |_| bill(shared.clone())));
    sleep(5 * SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 15);
    assert_eq!(there.runs("billing").await.unwrap()[0].outcome, RunOutcome::Succeeded);
    assert_eq!(there.runs("account/19").await.unwrap()[0].outcome, RunOutcome::Succeeded);
    repeating.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn cancelled_run_is_recorded_and_not_retried_here() {
    let (here, there) = hosts();
    let repeating = tokio::spawn(overdue(&here).await.retry().repeat(|_| pending::<Result<()>>()));
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 60);
    assert!(is_free(&there, "billing").await);
    repeating.await.unwrap().unwrap();
    let runs = there.runs("billing").await.unwrap();
    assert_eq!(runs.len(), 1);
    assert_eq!(runs[0].outcome, RunOutcome::Failed);
    assert_eq!(runs[0].reason, "a shutdown cancelled the work");
}

#[tokio::test(start_paused = true)]
async fn schedules_end_while_other_work_drains() {
    let (here, there) = hosts();
    let _running = daily(&there).start().await.unwrap();
    let _work = here.lock("work").acquire().await.unwrap();
    let standby = tokio::spawn(daily(&here).catch_up().retry().repeat(|_| pending::<Result<()>>()));
    let sleeping = tokio::spawn(daily(&here).repeat(|_| pending::<Result<()>>()));
    sleep(SECOND).await;

    timeout(SECOND, here.shutdown(GRACE)).await.unwrap_err();
    for schedule in [standby, sleeping] {
        timeout(SECOND, schedule).await.unwrap().unwrap().unwrap();
    }
    assert!(there.waiters_in(Space::Locks, "billing").await.unwrap().is_empty());
    let free = here.lock("free").on_schedule("0 3 * * *".parse().unwrap());
    assert_eq!(free.try_start().await.unwrap_err().kind(), ErrorKind::Closed);
}
