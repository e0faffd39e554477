//! Several readers and one writer share a two-part configuration. Readers never see a partial update.
//!
//! Run with `cargo run --example read_write`.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use leasehold::{Locks, Result};
use tokio::task::{JoinSet, yield_now};

/// Both parts have the same version, except during a write.
static ROUTES: AtomicU32 = AtomicU32::new(0);
static LIMITS: AtomicU32 = AtomicU32::new(0);
const LAST_VERSION: u32 = 5;

async fn read() -> u32 {
    let routes = ROUTES.load(SeqCst);
    yield_now().await;
    assert_eq!(routes, LIMITS.load(SeqCst), "half of a change was read");
    routes
}

async fn write(version: u32) {
    ROUTES.store(version, SeqCst);
    yield_now().await;
    LIMITS.store(version, SeqCst);
}

/// Reads until it sees the last version.
async fn reader(locks: Locks) -> Result<()> {
    loop {
        let guard = locks.rw_lock("configuration").read().await?; // together with the other readers
        let version = guard.while_held(read()).await?;
        guard.release().await?;
        if version == LAST_VERSION {
            return Ok(());
        }
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let locks = leasehold::connect("memory:").await?;
    let mut readers = JoinSet::new();
    for _ in 0..8 {
        readers.spawn(reader(locks.clone()));
    }
    for version in 1..=LAST_VERSION {
        let writer = locks.rw_lock("configuration").write().await?; // exclusive; later readers wait
        writer.while_held(write(version)).await?;
        // Downgrading admits readers, but no other writer, while the write is checked.
        let checker = writer.downgrade().await?;
        assert_eq!(checker.while_held(read()).await?, version);
        checker.release().await?;
    }
    readers.join_all().await.into_iter().collect::<Result<()>>()?;
    println!("The configuration changed {LAST_VERSION} times, and no reader saw a partial update.");
    Ok(())
}
