//! Graceful shutdown: running jobs get a grace period, the rest are left for the next start, and all locks
//! are released immediately.
//!
//! Run with `cargo run --example service`.

use std::time::Duration;

use leasehold::connecting::MemoryStore;
use leasehold::{Locks, Result};
use tokio::signal;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{self, Receiver};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The grace period for running jobs. The service manager must wait 10 s longer before it kills the process.
const GRACE: Duration = Duration::from_secs(2);

/// Gains a permit for each job that starts, so that `main` knows when to stop the service.
static STARTED: Semaphore = Semaphore::const_new(0);

async fn work(locks: Locks, job: &'static str, time: Duration) -> Result<()> {
    let steps = async {
        STARTED.add_permits(1);
        sleep(time).await;
    };
    locks.lock(job).run(async |_guard| steps.await).await?;
    println!("Done: {job}."); // dequeue the job only now, so that a cancelled job stays queued
    Ok(())
}

/// Runs jobs until SIGTERM, or Ctrl-C on Windows, and returns the number left for the next start.
async fn serve(locks: Locks, mut jobs: Receiver<(&'static str, Duration)>) -> std::io::Result<usize> {
    #[cfg(unix)]
    let mut stop = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut stop = signal::windows::ctrl_c()?;
    let mut at_work = JoinSet::new();
    loop {
        tokio::select! {
            Some((job, time)) = jobs.recv() => { at_work.spawn(work(locks.clone(), job, time)); }
            Some(ended) = at_work.join_next() => ended?.unwrap_or_else(|error| eprintln!("{error}")),
            _ = stop.recv() => break, // no new work
        }
    }
    locks.shutdown(GRACE).await; // waits for the jobs, cancels the rest and releases their locks
    let results = at_work.join_all().await;
    Ok(results.iter().filter(|result| result.is_err()).count())
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let store = MemoryStore::new();
    let locks = Locks::new(store.clone());
    let (sender, receiver) = mpsc::channel(8);
    let service = tokio::spawn(serve(locks, receiver));
    sender.send(("mail", Duration::from_millis(100))).await?;
    sender.send(("export", Duration::from_secs(3600))).await?;
    // Stop the service once both jobs have started. A job that still waited for its lock would fail with `Closed`.
    STARTED.acquire_many(2).await?.forget();
    if cfg!(windows) {
        println!("Press Ctrl-C to stop the service.");
    } else {
        std::process::Command::new("kill").arg(std::process::id().to_string()).status()?;
    }
    let left = service.await??;

    println!("The service stopped with {left} job left for its next start.");
    assert_eq!(left, 1);
    assert!(Locks::new(store).lock("export").try_acquire().await?.is_some(), "the next start has to wait");
    Ok(())
}
