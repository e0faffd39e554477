//! A semaphore limits ten jobs to three licences. A second part assigns each job one of two machines.
//!
//! Run with `cargo run --example worker_pool`.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};

use leasehold::{Locks, Result};
use tokio::task::{JoinSet, yield_now};

static LICENCES_IN_USE: AtomicU32 = AtomicU32::new(0);
const MACHINES: [&str; 2] = ["gpu-0", "gpu-1"];
static BUSY: [AtomicBool; 2] = [const { AtomicBool::new(false) }; 2];

/// A job that needs any one licence.
async fn render(locks: Locks) -> Result<()> {
    let work = async {
        assert!(LICENCES_IN_USE.fetch_add(1, SeqCst) < 3, "more holders than licences");
        yield_now().await;
        LICENCES_IN_USE.fetch_sub(1, SeqCst);
    };
    locks.semaphore("render-licences", 3).run_to_completion(|_licence| work).await
}

/// A job that needs a machine, and must know which one it got.
async fn train(locks: Locks) -> Result<()> {
    let machines = locks.any_of(MACHINES);
    let trained = machines.run_to_completion(async |machine| {
        let busy = &BUSY[usize::from(machine.name().as_str() == MACHINES[1])];
        assert!(!busy.swap(true, SeqCst), "{:?} has two jobs", machine.name());
        yield_now().await;
        busy.store(false, SeqCst);
    });
    trained.await
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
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
