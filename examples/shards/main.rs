//! Workers share six shards, and share them anew when one joins or exits.
//!
//! Run with `cargo run --example shards --features sqlite`. It uses a temporary directory.

mod recipe;

use std::error::Error;
use std::future::pending;
use std::io;
use std::time::Duration;

use leasehold::FencedLocks;
use tokio::sync::watch;

const SHARDS: usize = 6;

/// The worker that started last on each shard.
type Owners = watch::Sender<[&'static str; SHARDS]>;

async fn worker(name: &'static str, locks: &FencedLocks, owners: &Owners) -> io::Result<()> {
    let owners = owners.clone();
    let working = recipe::share(locks.clone(), SHARDS, move |shard, guard| {
        println!("Worker {name} owns shard {shard}, with token {}.", guard.token());
        owners.send_modify(|owners| owners[shard] = name);
        pending() // consume the shard here, and send the token with each write
    });
    working.await
}

/// Waits until the worker has this many shards.
async fn until_it_owns(name: &str, count: usize, owners: &Owners) -> Result<(), Box<dyn Error>> {
    owners.subscribe().wait_for(|owners| owners.iter().filter(|owner| **owner == name).count() == count).await?;
    Ok(())
}

/// Lets worker B join A, and exit again.
async fn join_and_exit(locks: &FencedLocks, owners: &Owners) -> Result<(), Box<dyn Error>> {
    until_it_owns("A", SHARDS, owners).await?;
    println!("Worker B joins.");
    let watch_the_join = async {
        until_it_owns("B", SHARDS / 2, owners).await?;
        for worker in recipe::live_workers(locks).await? {
            println!("A live worker: {worker}");
        }
        Ok::<(), Box<dyn Error>>(())
    };
    tokio::select! {
        failed = worker("B", locks, owners) => failed?,
        watched = watch_the_join => watched?, // drops B's future
    }
    println!("Worker B exits.");
    until_it_owns("A", SHARDS, owners).await
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    // Next to the executable, because `for_correctness` refuses a temporary directory that is in memory.
    let directory = tempfile::tempdir_in(std::env::current_exe()?.with_file_name(""))?;
    let mut url = format!("sqlite:{}/locks.db", directory.path().display());
    if cfg!(windows) {
        url += "?durable=true"; // a disk's durability must be declared there
    }
    let locks = leasehold::connect(url).for_correctness().await?;

    let owners = Owners::new([""; SHARDS]);
    tokio::select! {
        failed = worker("A", &locks, &owners) => failed?,
        shown = join_and_exit(&locks, &owners) => shown?,
    }
    locks.shutdown(Duration::from_secs(10)).await;
    Ok(())
}
