//! A service is told to stop while it works: what can end in time ends, the rest is left to the next start, and all
//! locks are free at once.
//!
//! Run it with `cargo run --example service`; it needs nothing but this process's memory.

use std::time::Duration;

use leasehold::{Locks, MemoryStore, Result};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{self, Receiver};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Time for the work that is under way. The service manager waits a little longer before it kills this process.
const GRACE: Duration = Duration::from_secs(2);

async fn work(locks: Locks, job: &'static str, time: Duration) -> Result<()> {
    let guard = locks.lock(job).acquire().await?;
    guard.while_held(sleep(time)).await?;
    println!("Done: {job}."); // here the job leaves the queue, and not before: what is stopped in the middle stays there
    guard.release().await
}

/// Works until somebody stops the service. The result is the number of jobs that are left to its next start.
async fn serve(locks: Locks, mut jobs: Receiver<(&'static str, Duration)>) -> std::io::Result<usize> {
    let (mut stop, mut at_work) = (signal(SignalKind::terminate())?, JoinSet::new());
    loop {
        tokio::select! {
            Some((job, time)) = jobs.recv() => { at_work.spawn(work(locks.clone(), job, time)); }
            Some(ended) = at_work.join_next() => ended?.unwrap_or_else(|error| eprintln!("{error}")),
            _ = stop.recv() => break, // no new work
        }
    }
    let _ = timeout(GRACE, async { while at_work.join_next().await.is_some() {} }).await;
    let left = at_work.len();
    at_work.shutdown().await; // the rest is dropped where it awaits, and its guards with it
    locks.close().await; // what was dropped is given back before the process ends
    Ok(left)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let store = MemoryStore::new();
    let locks = Locks::new(store.clone());
    let (sender, receiver) = mpsc::channel(8);
    let service = tokio::spawn(serve(locks.clone(), receiver));
    sender.send(("mail", Duration::from_millis(100))).await?;
    sender.send(("export", Duration::from_secs(3600))).await?;
    while locks.inspect("export").await?.is_empty() {
        sleep(Duration::from_millis(1)).await;
    }
    // Both are under way, and somebody stops the service.
    std::process::Command::new("kill").arg(std::process::id().to_string()).status()?;
    let left = service.await??;

    println!("The service stopped with {left} job left for its next start.");
    assert_eq!(left, 1);
    assert!(Locks::new(store).lock("export").try_acquire().await?.is_some(), "the next start has to wait");
    Ok(())
}
