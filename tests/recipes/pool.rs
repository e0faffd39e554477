//! A pool on `any_of` that stops taking jobs before it shuts down.

use std::time::Duration;

use leasehold::{Locks, Result};
use tokio::sync::mpsc::Receiver;

async fn dispatch(locks: &Locks, mut jobs: Receiver<Duration>) -> Result<()> {
    let gpus = locks.any_of(["gpu-0", "gpu-1", "gpu-2"]);
    while let Some(time) = jobs.recv().await {
        let gpu = gpus.acquire().await?;
        tokio::spawn(async move {
            if let Err(error) = gpu.while_held(tokio::time::sleep(time)).await {
                eprintln!("the job on {} was cancelled: {error}", gpu.name());
            }
        });
    }
    Ok(())
}

async fn run_pool(locks: Locks, jobs: Receiver<Duration>, stop: impl Future) -> Result<()> {
    let result = tokio::select! {
        result = dispatch(&locks, jobs) => result,
        _ = stop => Ok(()), // drops `dispatch`, so no further job starts
    };
    locks.shutdown(Duration::from_secs(10)).await; // waits for the running jobs
    result
}

// End of the recipe.

mod tests {
    use leasehold::testing::TestStore;
    use tokio::sync::mpsc;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn running_jobs_finish_and_no_other_starts() {
        // The jobs that run when the pool stops end together, or one after another.
        for first_jobs in [[4, 4, 4], [2, 3, 4]] {
            let store = TestStore::new();
            let (sender, jobs) = mpsc::channel(100);
            for seconds in first_jobs.into_iter().chain([3; 50]) {
                sender.send(Duration::from_secs(seconds)).await.unwrap();
            }
            let began = Instant::now();
            run_pool(store.locks().unfenced(), jobs, sleep(Duration::from_secs(1))).await.unwrap();
            assert_eq!(began.elapsed(), Duration::from_secs(4), "with jobs of {first_jobs:?} s");
            assert!(store.locks().all(["gpu-0", "gpu-1", "gpu-2"]).try_acquire().await.unwrap().is_some());
        }
    }
}
