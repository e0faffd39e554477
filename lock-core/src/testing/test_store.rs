//! [`TestStore`]: a store for the tests of your own code.

use std::ops::Deref;
use std::sync::Arc;

use super::faulty::Faulty;
use crate::block_on::block_on;
use crate::locks::{FencedLocks, Locks, LocksBuilder};
use crate::memory::MemoryStore;
use crate::words::{Faults, LockName, LossReason};

/// A store for the tests of your own code. It is in this process's memory, gives guards with fencing
/// tokens, and fails when the test says so. Cloning is cheap and gives the same store.
///
/// It derefs to [`Faulty`], whose methods disturb what the program asks of the store:
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> lock_core::Result<()> {
/// use std::time::Duration;
///
/// use lock_core::testing::{Call, Disturbance, TestStore};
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
/// If tokio's clock is paused, leases last by that clock.
///
/// It says that it keeps tokens in order through every fault, so that
/// [`for_correctness`](Locks::for_correctness) accepts it. That is true for as long as the test
/// lives, and no longer: never use it in production.
#[derive(Clone, Debug)]
pub struct TestStore(Arc<Faulty>);

impl TestStore {
    /// An empty store, without faults so far.
    pub fn new() -> TestStore {
        TestStore(Faulty::new(Arc::new(MemoryStore::new().surviving(Faults::ALL))))
    }

    /// The locks of this store, with default settings. Each call gives those of another program.
    pub fn locks(&self) -> FencedLocks {
        self.builder().build().for_correctness().expect("BUG: a store for tests promises everything")
    }

    /// The locks of this store, with settings. `build()` gives locks whose guards have no token, and
    /// `build().for_correctness()?` those with one.
    pub fn builder(&self) -> LocksBuilder {
        Locks::builder_of(self.0.clone())
    }

    /// Ends the lease of this name now, as [`NotHeld`](LossReason::NotHeld) if an operator broke it, as
    /// [`Expired`](LossReason::Expired) if the store was not reached in time. Its holder knows it at
    /// once, and others can have the name. False if nobody held it, or the name is not accepted.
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
