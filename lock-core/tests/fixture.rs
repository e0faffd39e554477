//! What the tests of shares and of jobs have in common.

use std::time::Duration;

use lock_core::{Locks, MemoryStore};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// The handles of two processes on each kind of memory store: queued, polled and session-based.
pub(crate) fn pairs() -> Vec<(Locks, Locks)> {
    let clock = lock_core::Clock::system;
    let stores = [MemoryStore::new(), MemoryStore::new().without_queue(), MemoryStore::with_sessions(clock())];
    stores.into_iter().map(|store| (Locks::new(store.clone()), Locks::new(store))).collect()
}
