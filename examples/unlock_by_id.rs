//! An adapter for an application whose own lock trait locks and unlocks in separate calls. It keeps each guard in a map,
//! under the ID that `lock` returns.
//!
//! Each acquisition has a new ID, so a late `unlock` cannot release the next holder's lock. If your trait has only the
//! name, refuse `lock` while the map has that name, and remove entries only in `unlock`.
//!
//! Run with `cargo run --example unlock_by_id`. It uses paused time, so its minutes pass at once.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold::{LockGuard, Locks, Result};
use tokio::time::sleep;

struct LocksById {
    locks: Locks,
    guards: Mutex<HashMap<String, LockGuard>>,
}

impl LocksById {
    /// Returns the ID to unlock with, or `None` if the lock is held.
    ///
    /// The lease is renewed until `unlock`, or until `limit` if the caller is cancelled or forgets to unlock.
    async fn lock(&self, name: &str, limit: Duration) -> Result<Option<String>> {
        let Some(guard) = self.locks.lock(name).at_most(limit).try_acquire().await? else { return Ok(None) };
        let id = guard.holder().to_string();
        let mut guards = self.guards();
        guards.retain(|_, guard| guard.check().is_ok()); // forget leases that ended without an unlock
        guards.insert(id.clone(), guard);
        Ok(Some(id))
    }

    /// Returns `false` if this ID no longer held its lock.
    async fn unlock(&self, id: &str) -> Result<bool> {
        let guard = self.guards().remove(id);
        match guard {
            Some(guard) if guard.check().is_ok() => guard.release().await.map(|()| true),
            _ => Ok(false),
        }
    }

    fn guards(&self) -> MutexGuard<'_, HashMap<String, LockGuard>> {
        self.guards.lock().expect("no holder of the mutex panics")
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
pub(crate) async fn main() -> Result<()> {
    let adapter = LocksById { locks: leasehold::connect("memory:").await?, guards: Mutex::default() };
    let limit = Duration::from_mins(10);
    let forgotten = adapter.lock("report", limit).await?.expect("the lock is free");
    sleep(limit / 2).await;
    assert_eq!(adapter.lock("report", limit).await?, None, "the lease was not renewed");

    sleep(limit).await;
    let next = adapter.lock("report", limit).await?.expect("the limit has passed");
    assert_eq!(adapter.guards().len(), 1);
    assert!(!adapter.unlock(&forgotten).await?);
    assert_eq!(adapter.lock("report", limit).await?, None, "a late unlock released the next holder");
    println!("A forgotten lock ended at its limit, and its late unlock did not affect the next holder.");

    assert!(adapter.unlock(&next).await?);
    assert!(!adapter.unlock(&next).await?);
    assert!(adapter.lock("report", limit).await?.is_some());
    Ok(())
}
