//! Frozen: programs of `d0b672a`.

use std::time::{Duration, UNIX_EPOCH};

use leasehold::blocking;
use leasehold::connecting::CarryOver;

use crate::compat::{Outcome, SECOND, directory};

#[tokio::test(start_paused = true)]
async fn shutdown_lets_running_work_finish() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let stopping = locks.shutting_down();
    let work = tokio::spawn(locks.lock("report").run_owned(|_guard| async {
        stopping.await;
        tokio::time::sleep(SECOND).await;
        7
    }));
    tokio::time::sleep(SECOND).await;
    assert_eq!(locks.list_all().await?.locks.len(), 1);
    locks.shutdown(10 * SECOND).await;
    assert!(locks.is_shutting_down());
    assert_eq!(work.await??, 7);
    Ok(())
}

#[test]
fn job_is_run_again_and_paused() -> Outcome {
    let locks = blocking::connect("memory:")?;
    let schedule = "100y".parse::<leasehold::Schedule>()?.in_time_zone("UTC")?;
    let job = locks.lock("report").on_schedule(schedule);
    assert_eq!(job.run_once(|run| Ok::<_, String>(run.attempt()))?.transpose()?, Some(1));
    let again = job.at(UNIX_EPOCH + Duration::from_secs(946_684_800)).again();
    assert_eq!(again.run_once(|run| Ok::<_, String>(run.attempt()))?.transpose()?, Some(2));
    assert!(locks.pause_job("report", 3600 * SECOND)?);
    assert!(locks.job_health("report", None)?[0].paused_until.is_some());
    assert!(locks.resume_job("report")?);
    Ok(())
}

#[tokio::test]
async fn move_carries_run_records_over() -> Outcome {
    let directory = directory();
    let url = |name: &str| format!("sqlite:{}/{name}.db", directory.path().display());
    let old = leasehold::connect(url("old")).await?;
    let job = old.lock("report").on_schedule("100y".parse()?);
    job.run_once(async |_run| Ok::<_, String>(())).await?.transpose()?;
    old.close().await;

    let moving = leasehold::connect(url("new")).move_from(url("old")).await?;
    assert_eq!(moving.carry_over(CarryOver::new()).await?.copied, 1);
    assert_eq!(leasehold::connect(url("new")).await?.jobs().await?.len(), 1);
    Ok(())
}
