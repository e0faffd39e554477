//! The locks for threads: programs without a runtime, and callers that are inside one.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on shall panic")]

mod kinds;
mod runtimes;
mod threads;

use std::time::Duration;

use lock_core::blocking::Locks;
use lock_core::{MemoryStore, Space};

/// Long enough for a busy machine, short enough to hold for several of them.
const TTL: Duration = Duration::from_secs(3);
/// Limit of a wait that is expected to end before.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

fn locks() -> Locks {
    lock_core::Locks::new(MemoryStore::new()).blocking()
}

/// Waits until this number of threads is in the queue for the lock.
fn until_waiting(locks: &Locks, name: &str, number: usize) {
    while locks.waiters_in(Space::Locks, name).unwrap().len() != number {
        std::thread::sleep(Duration::from_millis(1));
    }
}
