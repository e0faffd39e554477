//! Frozen: programs of `1a4237d`. That release added behaviour, but no public item.

use leasehold::{ErrorKind, Schedule};
use tokio::time::{Instant, timeout};

use crate::compat::{Outcome, SECOND};

#[tokio::test(start_paused = true)]
async fn wait_limit_covers_the_whole_call() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let _held = locks.all(["a", "b"]).acquire().await?;
    let began = Instant::now();
    let waited = tokio::spawn(locks.any_of(["a", "b"]).wait(10 * SECOND).acquire()).await?;
    assert!(waited.is_err_and(|error| error.kind() == ErrorKind::Contended));
    assert!(began.elapsed() < 11 * SECOND);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn guard_admits_no_acquire_during_shutdown() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let _held = locks.lock("report").acquire().await?;
    let mut shutdown = Box::pin(locks.shutdown(20 * SECOND));
    _ = timeout(SECOND, &mut shutdown).await;
    assert!(locks.lock("report").try_acquire().await.is_err_and(|error| error.is_shutdown()));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn replaced_schedule_can_be_retired() -> Outcome {
    let locks = leasehold::connect("memory:").await?;
    let old = "50y".parse::<Schedule>()?.in_time_zone("UTC")?;
    let new = "100y".parse::<Schedule>()?.in_time_zone("UTC")?;
    locks.lock("report").on_schedule(old.clone()).declare().await?;
    locks.lock("report").on_schedule(new).declare_replacing(&old).await?;
    assert!(locks.retire_job("report", Some(&old)).await?);
    assert_eq!(locks.job_health("report", None).await?.len(), 1);
    Ok(())
}

/// These futures can be kept where `Sync` is required.
#[cfg(all(feature = "mysql", feature = "postgres"))]
const _: () = {
    use leasehold::mysql::{AdvisoryStore, MySqlConfig, MySqlStore};
    use leasehold::postgres::PostgresStore;

    fn is_sync(_: impl Future + Send + Sync) {}
    let _ = |config: MySqlConfig| is_sync(MySqlStore::connect(config));
    let _ = |config: MySqlConfig| is_sync(AdvisoryStore::connect(config));
    let _ = |store: &MySqlStore, idle| is_sync(store.prune(idle));
    let _ = |store: &PostgresStore, idle| is_sync(store.prune(idle));
};
