//! What several modules have in common.

pub(crate) mod basic_store;

use std::time::Duration;

use lock_conformance::Random;
use lock_core::{BreakMode, Locks, MemoryStore};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// Runs a test in paused time, with the same jitter in every run.
pub(crate) fn seeded<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    Random::new(0).supply(|| runtime.block_on(test))
}

/// The handles of two processes on each kind of memory store: queued, polled and session-based.
pub(crate) fn pairs() -> Vec<(Locks, Locks)> {
    let clock = lock_core::Clock::system;
    let stores = [MemoryStore::new(), MemoryStore::new().without_queue(), MemoryStore::with_sessions(clock())];
    stores.into_iter().map(|store| (Locks::new(store.clone()), Locks::new(store))).collect()
}

/// Frees a held lock in the store, without telling its holder.
pub(crate) async fn break_now(locks: &Locks, name: &str) {
    let seen = locks.inspect(name).await.unwrap().remove(0);
    locks.break_lock(name, &seen, BreakMode::Now).await.unwrap().unwrap();
}

/// Runs `call`, and starts `event` one second into it.
pub(crate) async fn interrupted<T>(call: impl Future<Output = T>, event: impl Future<Output = ()>) -> T {
    let (output, ()) = tokio::join!(call, async {
        tokio::time::sleep(SECOND).await;
        event.await;
    });
    output
}
