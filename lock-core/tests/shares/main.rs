//! What is held together, for a while at least or at most, or by a leader: in paused time, over the
//! store in memory with and without a queue.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on shall panic")]

mod combinations;
#[cfg(feature = "test-util")]
mod detached;
mod elections;
mod holders;
#[cfg(feature = "test-util")]
mod job_outages;
mod jobs;
#[cfg(feature = "test-util")]
mod late_calls;
mod limits;
mod multi;
mod rw_locks;
#[cfg(feature = "test-util")]
mod schedules;
mod scoped;
mod semaphores;
#[cfg(feature = "test-util")]
mod simulated_year;
mod terms;

use std::time::Duration;

use lock_core::{Locks, MemoryStore};

const SECOND: Duration = Duration::from_secs(1);

/// The locks of two processes at one store, for a store with a queue, for one without, and for one
/// whose sessions carry the leases.
fn pairs() -> Vec<(Locks, Locks)> {
    let clock = lock_core::Clock::system;
    let stores = [MemoryStore::new(), MemoryStore::new().without_queue(), MemoryStore::with_sessions(clock())];
    stores.into_iter().map(|store| (Locks::new(store.clone()), Locks::new(store))).collect()
}
