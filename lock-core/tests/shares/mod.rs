//! Shared locks, hold times, elections and jobs, in paused time, on the memory store with and without a queue.

mod combinations;
#[cfg(feature = "test-util")]
mod detached;
mod elections;
mod free_sets;
mod holders;
#[cfg(feature = "test-util")]
mod job_definitions;
#[cfg(feature = "test-util")]
mod job_health;
#[cfg(feature = "test-util")]
mod job_holders;
#[cfg(feature = "test-util")]
mod job_moves;
#[cfg(feature = "test-util")]
mod job_outages;
#[cfg(feature = "test-util")]
mod job_steering;
mod jobs;
#[cfg(feature = "test-util")]
mod late_calls;
mod limits;
mod many_permits;
mod multi;
mod options;
#[cfg(feature = "test-util")]
mod repeating;
mod rw_locks;
#[cfg(feature = "test-util")]
mod schedules;
mod scoped;
mod semaphores;
#[cfg(feature = "test-util")]
mod simulated_year;

use std::time::Duration;

use lock_core::{Locks, MemoryStore};

const SECOND: Duration = Duration::from_secs(1);

/// The handles of two processes on each kind of memory store: queued, polled and session-based.
fn pairs() -> Vec<(Locks, Locks)> {
    let clock = lock_core::Clock::system;
    let stores = [MemoryStore::new(), MemoryStore::new().without_queue(), MemoryStore::with_sessions(clock())];
    stores.into_iter().map(|store| (Locks::new(store.clone()), Locks::new(store))).collect()
}
