//! [`TestStore`]: a store for the tests of your own code.

use std::ops::Deref;
use std::sync::Arc;
use std::time::SystemTime;

use super::faulty::Faulty;
use crate::client::locks::{FencedLocks, Locks, LocksBuilder};
use crate::contract::LockStore as _;
use crate::memory::MemoryStore;
use crate::support::block_on::block_on;
use crate::types::{Clock, Faults, Guarantees, LockName, LossReason};

/// An in-memory store for testing your code. It issues fencing tokens and fails on demand. Clones are cheap
/// and share the same state.
///
/// It dereferences to [`Faulty`], whose methods inject faults into store calls:
///
/// ```
/// # use lock_core as leasehold;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// use leasehold::testing::{Call, Disturbance, TestStore};
///
/// let store = TestStore::new();
/// let locks = store.locks();
/// store.script(Call::Request, [Disturbance::Fail]); // the next one
/// assert!(locks.lock("report").try_acquire().await.unwrap_err().is_retryable());
///
/// let guard = locks.lock("report").acquire().await?;
/// store.always(Call::Renew, Disturbance::Hang); // from now on
/// guard.lost().await; // at its deadline: 30 s, which pass at once in paused time
/// store.heal();
/// # Ok(()) }
/// ```
///
/// Leases and the schedules of jobs follow tokio's clock, so they work with paused time.
///
/// It claims that its tokens survive every fault, so that [`for_correctness`](Locks::for_correctness)
/// accepts it. This holds only within one test; never use it in production.
#[derive(Clone, Debug)]
pub struct TestStore(Arc<Faulty>, Clock);

impl TestStore {
    /// Creates an empty store without faults.
    pub fn new() -> TestStore {
        TestStore::like(MemoryStore::new().guarantees().records_survive(Faults::ALL).tokens_survive(Faults::ALL))
    }

    /// Creates an empty store that imitates one with these guarantees, such as a real store's
    /// [`at_best`](crate::StoreKind::at_best). It refuses what that store would refuse, and has sessions and a
    /// queue only if that store does.
    pub fn like(guarantees: Guarantees) -> TestStore {
        TestStore(Faulty::new(Arc::new(MemoryStore::imitating(guarantees))), Clock::for_tests().0)
    }

    /// Sets the current time of day, which decides when jobs are due. It applies to handles that this value
    /// creates afterwards, so clones can imitate hosts whose clocks differ.
    #[must_use]
    pub fn at_time(self, now: SystemTime) -> TestStore {
        TestStore(self.0, Clock::for_tests_at(now).0)
    }

    /// Returns a handle with default settings. Each handle behaves like a separate process.
    ///
    /// # Panics
    ///
    /// If the store [imitates](TestStore::like) one that is unsuitable for correctness. Use
    /// [`builder`](TestStore::builder) then.
    pub fn locks(&self) -> FencedLocks {
        self.builder().build().for_correctness().expect("the imitated store is suitable for correctness")
    }

    /// Returns a builder for a handle. `build()` gives unfenced guards, and `build().for_correctness()?`
    /// gives fenced ones.
    pub fn builder(&self) -> LocksBuilder {
        Locks::builder_of(self.0.clone()).clock(self.1.clone())
    }

    /// Ends the lease on this name. Use [`NotHeld`](LossReason::NotHeld) to simulate an operator breaking
    /// it, or [`Expired`](LossReason::Expired) to simulate an unreachable store. The holder is notified
    /// immediately and the lock becomes free. Returns false if the lock was not held or the name is invalid.
    #[must_use = "false means that the lock was not held"]
    pub fn lose(&self, name: impl AsRef<str>, why: LossReason) -> bool {
        let Ok(name) = LockName::new(name) else { return false };
        // The store is in memory, and answers at once.
        block_on(self.0.lose(&name, why)).is_ok_and(|lost| lost > 0)
    }
}

impl Deref for TestStore {
    type Target = Faulty;

    fn deref(&self) -> &Faulty {
        &self.0
    }
}

impl Default for TestStore {
    fn default() -> TestStore {
        TestStore::new()
    }
}
