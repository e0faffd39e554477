//! Four workers move to another store one at a time, without downtime and without losing mutual exclusion.
//!
//! Run with `cargo run --example migrate`.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use leasehold::{Locks, Result};
use tokio::task::{JoinSet, yield_now};

const WORKERS: usize = 4;
static AT_WORK: AtomicU32 = AtomicU32::new(0);

/// The work is the same in every deployment.
async fn work(locks: Locks) -> Result<()> {
    for _ in 0..5 {
        let append = locks.lock("ledger").run_owned(|_guard| async {
            assert_eq!(AT_WORK.fetch_add(1, SeqCst), 0, "two workers at once");
            yield_now().await;
            AT_WORK.fetch_sub(1, SeqCst);
        });
        append.await?;
    }
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    // Adjacent deployments exclude each other, but the first and the last do not.
    let deployments = [
        ("old", leasehold::connect("memory:old").await?),
        ("both", leasehold::connect("memory:new").move_from("memory:old").await?),
        ("new", leasehold::connect("memory:new").await?),
    ];
    // Each step updates one more worker, and one deployment ends before the next begins.
    for step in 0..=2 * WORKERS {
        let fleet = [0, 1, 2, 3].map(|worker| &deployments[(step + worker) / WORKERS]);
        println!("{:?}", fleet.map(|(name, _)| name));
        let workers: JoinSet<_> = fleet.into_iter().map(|(_, locks)| work(locks.clone())).collect();
        workers.join_all().await.into_iter().collect::<Result<()>>()?;
    }
    for (_, locks) in &deployments {
        locks.shutdown(Duration::from_secs(10)).await;
    }
    Ok(())
}
