//! The blocking API, used without a runtime and from inside one.

mod kinds;
mod reentrant;
mod runtimes;
mod threads;

use std::time::Duration;

use lock_core::blocking::Locks;
use lock_core::{MemoryStore, Space};

/// Short enough to wait for its end.
const TTL: Duration = Duration::from_secs(3);
/// For a lease whose renewals a test waits for. It survives a stall of ten seconds.
const RENEWED_TTL: Duration = Duration::from_secs(16);
/// The limit for waits that should succeed.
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
