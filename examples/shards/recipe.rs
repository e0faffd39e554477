//! Shares a fixed number of shards among the live workers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use leasehold::inspecting::{HeldBy, Space};
use leasehold::{FencedGuard, FencedLocks, Lock};
use tokio::{sync::watch, task::JoinSet, time::sleep};

const MAX_WORKERS: u32 = 100;
const PAUSE: Duration = Duration::from_secs(1);

/// Lists the live workers, in the same order on every host.
pub(crate) async fn live_workers(locks: &FencedLocks) -> leasehold::Result<Vec<HeldBy>> {
    let mut workers = locks.inspect_in(Space::Permits, "workers").await?;
    workers.retain(|worker| !worker.vacant); // a revoked permit is listed until it ends
    workers.sort_by_key(|worker| worker.holder);
    Ok(workers)
}

/// Runs `work` for each shard in this worker's share, until the shutdown.
pub(crate) async fn share<F, W>(locks: FencedLocks, shards: usize, work: F) -> io::Result<()>
where
    F: Fn(usize, Arc<FencedGuard>) -> W + Clone + Send + Sync + 'static,
    W: Future<Output = io::Result<()>> + Send + 'static,
{
    let assigned = watch::Sender::new(Vec::new());
    let mut owners = JoinSet::new();
    for shard in 0..shards {
        let lock = locks.lock(format!("shard/{shard}"));
        owners.spawn(own_while_assigned(lock, shard, assigned.subscribe(), work.clone()));
    }
    tokio::select! {
        biased; // a shutdown also fails a pending acquire, which is then no error
        () = locks.shutting_down() => Ok(()),
        ended = assign(&locks, shards, &assigned) => Ok(ended?),
        Some(panicked) = owners.join_next() => Ok(panicked?),
    }
}

/// Joins the workers, and keeps `assigned` up to date. The second of three workers gets shards 1, 4, 7 and so on.
async fn assign(locks: &FencedLocks, shards: usize, assigned: &watch::Sender<Vec<usize>>) -> leasehold::Result<()> {
    loop {
        let permit = match locks.semaphore("workers", MAX_WORKERS).acquire().await {
            Ok(permit) => permit,
            Err(error) if error.is_retryable() => {
                sleep(PAUSE).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        while permit.is_valid() {
            let workers = live_workers(locks).await.inspect_err(|error| eprintln!("listing the workers: {error}"));
            if let Ok(workers) = workers
                && let Some(rank) = workers.iter().position(|worker| worker.holder == Some(permit.holder()))
            {
                assigned.send_replace((rank..shards).step_by(workers.len()).collect());
            }
            sleep(PAUSE).await;
        }
        assigned.send_replace(Vec::new()); // the others no longer count this worker
    }
}

/// Holds the shard's lock and runs its work whenever the shard is assigned to this worker.
async fn own_while_assigned<W: Future<Output = io::Result<()>>>(
    lock: Lock<FencedGuard>,
    shard: usize,
    mut assigned: watch::Receiver<Vec<usize>>,
    work: impl Fn(usize, Arc<FencedGuard>) -> W,
) {
    while assigned.wait_for(|shards| shards.contains(&shard)).await.is_ok() {
        tokio::select! {
            ended = lock.run_owned(|guard| work(shard, guard)) => eprintln!("restarting shard {shard}: {ended:?}"),
            _ = assigned.wait_for(|shards| !shards.contains(&shard)) => continue, // cancels the work
        }
        sleep(PAUSE).await;
    }
}
