//! A semaphore limits ten jobs to three licences. A second part assigns each job one of two machines.
//!
//! Run with `cargo run --example worker_pool`.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};

use leasehold::{Locks, Result};
use tokio::task::{JoinSet, yield_now};

static LICENCES_IN_USE: AtomicU32 = AtomicU32::new(0);
const MACHINES: [&str; 2] = ["gpu-0", "gpu-1"];
static BUSY: [AtomicBool; 2] = [const { AtomicBool::new(false) }; 2];

/// A job that needs a licence, whichever.
async fn render(locks: Locks) -> Result<()> {
    let licence = locks.semaphore("render-licences", 3).acquire().await?;
    let work = async {
        assert!(LICENCES_IN_USE.fetch_add(1, SeqCst) < 3, "more holders than licences");
        yield_now().await;
        LICENCES_IN_USE.fetch_sub(1, SeqCst);
    };
    licence.while_held(work).await?;
    licence.release().await
}

/// A job that needs a machine, and to know which.
async fn train(locks: Locks) -> Result<()> {
    let machine = locks.any_of(MACHINES).acquire().await?;
    let busy = &BUSY[usize::from(machine.name().as_str() == MACHINES[1])];
    let work = async {
        assert!(!busy.swap(true, SeqCst), "{:?} has two jobs", machine.name());
        yield_now().await;
        busy.store(false, SeqCst);
    };
    machine.while_held(work).await?;
    machine.release().await
}

#[tokio::main]
async fn main() -> Result<()> {
    let locks = leasehold::connect("memory:").await?;
    let mut jobs = JoinSet::new();
    for _ in 0..10 {
        jobs.spawn(render(locks.clone()));
        jobs.spawn(train(locks.clone()));
    }
    jobs.join_all().await.into_iter().collect::<Result<()>>()?;
    println!("Ten jobs shared three licences, and ten more shared two machines.");
    Ok(())
}
