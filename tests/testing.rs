//! Tests of a program that locks; `docs/guides/testing.md` shows this file.

use std::time::Duration;

use leasehold::locking::LossReason;
use leasehold::testing::{Call, Disturbance, TestStore};
use leasehold::{ErrorKind, Fence, FencedLocks, Result};

const HOUR: Duration = Duration::from_secs(3600);

/// The code under test. It takes its locks as a parameter, so tests can substitute them.
async fn export(locks: &FencedLocks) -> Result<u32> {
    let guard = locks.lock("export").acquire().await?;
    let work = async {
        tokio::time::sleep(HOUR).await;
        1000 // rows
    };
    let rows = guard.while_held(work).await?;
    guard.release().await?;
    Ok(rows)
}

#[tokio::test(start_paused = true)]
async fn an_hour_of_work_keeps_its_lock() -> Result<()> {
    assert_eq!(export(&TestStore::new().locks()).await?, 1000);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn work_stops_when_an_operator_breaks_its_lock() {
    let store = TestStore::new();
    let locks = store.locks();
    let exported = tokio::spawn(async move { export(&locks).await });
    tokio::time::sleep(HOUR / 2).await; // the export is running
    assert!(store.lose("export", LossReason::NotHeld));
    let error = exported.await.expect("it does not panic").expect_err("it stopped");
    assert_eq!(error.loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn work_outlives_a_short_outage_and_no_long_one() -> Result<()> {
    let store = TestStore::new();
    store.script(Call::Renew, [Disturbance::Fail, Disturbance::Hang]); // the next two renewals
    assert_eq!(export(&store.locks()).await?, 1000);
    store.always(Call::Renew, Disturbance::Hang); // every later renewal
    let error = export(&store.locks()).await.expect_err("it stopped");
    assert_eq!(error.loss(), Some(LossReason::Expired));
    Ok(())
}

#[tokio::test]
async fn a_holder_that_comes_late_is_refused_by_the_fence() -> Result<()> {
    let (store, fence) = (TestStore::new(), Fence::in_memory());
    let late = store.locks().lock("export").acquire().await?;
    assert!(store.lose("export", LossReason::Expired));
    let next = store.locks().lock("export").acquire().await?;
    drop(fence.enter(next.name(), next.token()).await?);
    let error = fence.enter(late.name(), late.token()).await.expect_err("a later holder was here");
    assert_eq!(error.kind(), ErrorKind::Fenced);
    Ok(())
}
