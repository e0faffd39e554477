//! Frozen: programs of `7f04ea4`.

use leasehold::{Schedule, blocking};

use crate::compat::{Outcome, SECOND};

#[tokio::test(start_paused = true)]
async fn several_permits_are_taken_together() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let cores = locks.semaphore("cores", 3);
    let permits = cores.acquire_many(2).await?;
    assert!(cores.try_acquire_many(2).await?.is_none());
    permits.release().await?;
    assert_eq!(cores.run_many(3, async |_permits| 7).await?, 7);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn call_after_shutdown_is_recognised() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    locks.shutdown(SECOND).await;
    assert!(locks.lock("report").acquire().await.is_err_and(|error| error.is_shutdown()));
    Ok(())
}

#[test]
fn schedule_is_declared_replaced_and_retired() -> Outcome {
    let locks = blocking::connect("memory:")?;
    let old = "50y".parse::<Schedule>()?.in_time_zone("UTC")?;
    let new = "100y".parse::<Schedule>()?.in_time_zone("UTC")?;
    locks.lock("report").on_schedule(old.clone()).declare()?;
    locks.lock("report").on_schedule(new).missed_after(60 * SECOND).declare_replacing(&old)?;
    assert_eq!(locks.job_health("report", None)?.len(), 1);
    assert!(locks.retire_job("report", None)?);
    assert!(locks.job_health("report", None)?.is_empty());
    Ok(())
}
