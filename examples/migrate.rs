//! Four workers move to another store one at a time, without downtime and without losing mutual exclusion.
//!
//! Run with `cargo run --example migrate`.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use leasehold::locking::MultiGuard;
use leasehold::{Locks, Result};
use tokio::task::{JoinSet, yield_now};

const WORKERS: usize = 4;
static AT_WORK: AtomicU32 = AtomicU32::new(0);

/// A version of the program: the stores whose lock it holds. Neighbours here exclude each other; `Old` and `New` do not.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Old,
    Both,
    New,
}

async fn work(old: Locks, new: Locks, version: Version) -> Result<()> {
    for _ in 0..5 {
        let mut guards = Vec::new();
        // Everybody acquires the old lock first: otherwise two could wait for each other.
        if version != Version::New {
            guards.push(old.lock("ledger").acquire().await?);
        }
        if version != Version::Old {
            guards.push(new.lock("ledger").acquire().await?);
        }
        let held = MultiGuard::join(guards);
        let append = async {
            assert_eq!(AT_WORK.fetch_add(1, SeqCst), 0, "two workers at once");
            yield_now().await;
            AT_WORK.fetch_sub(1, SeqCst);
        };
        held.while_held(append).await?;
        held.release().await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let (old, new) = (leasehold::connect("memory:").await?, leasehold::connect("memory:").await?);
    // Each step deploys the next version to one more worker, and `New` only when all have `Both`.
    for step in 0..=2 * WORKERS {
        let versions =
            [0, 1, 2, 3].map(|worker| [Version::Old, Version::Both, Version::New][(step + worker) / WORKERS]);
        println!("{versions:?}");
        let mut workers = JoinSet::new();
        for version in versions {
            workers.spawn(work(old.clone(), new.clone(), version));
        }
        workers.join_all().await.into_iter().collect::<Result<()>>()?;
    }
    Ok(())
}
