//! [`TestStore`]: a store for the tests of your own code.

use std::ops::Deref;
use std::sync::Arc;
use std::time::SystemTime;

use super::faulty::Faulty;
use crate::client::locks::{FencedLocks, Locks, LocksBuilder};
use crate::contract::LockStore;
use crate::memory::MemoryStore;
use crate::support::block_on::block_on;
use crate::types::{Clock, Faults, Guarantees, LockName, LossReason};

/// An in-memory store for testing your code. It issues fencing tokens and fails on demand. Clones are cheap
/// and share the same data and faults. To disturb only one process, give it a [`client`](TestStore::client).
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
pub struct TestStore {
    memory: MemoryStore,
    /// The faults of the whole store come first, and this client's own last. Each layer wraps the one before it.
    layers: Vec<Arc<Faulty>>,
    clock: Clock,
}

impl TestStore {
    /// Creates an empty store without faults.
    pub fn new() -> TestStore {
        TestStore::like(MemoryStore::new().guarantees().records_survive(Faults::ALL).tokens_survive(Faults::ALL))
    }

    /// Creates an empty store that imitates one with these guarantees, such as a real store's
    /// [`at_best`](crate::StoreKind::at_best). It refuses what that store would refuse, and has sessions and a
    /// queue only if that store does.
    pub fn like(guarantees: Guarantees) -> TestStore {
        let memory = MemoryStore::imitating(guarantees);
        let faults = Faulty::new(Arc::new(memory.clone()));
        TestStore { memory, layers: vec![faults], clock: Clock::for_tests().0 }
    }

    /// Returns a client of this store, with the same data and its own faults. Use it to cut off one process while the
    /// others continue. The faults of this store also reach the client.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::testing::{Call, Disturbance, TestStore};
    ///
    /// let store = TestStore::new();
    /// let cut_off = store.client();
    /// let former = cut_off.locks().lock("report").acquire().await?;
    /// cut_off.always(Call::Renew, Disturbance::Hang);
    ///
    /// let next = store.locks().lock("report").acquire().await?;
    /// assert!(next.is_valid() && !former.is_valid());
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn client(&self) -> TestStore {
        let memory = self.memory.with_own_sessions();
        let mut store: Arc<dyn LockStore> = Arc::new(memory.clone());
        let mut layers = Vec::new();
        for inherited in &self.layers {
            let layer = inherited.around(store);
            layers.push(layer.clone());
            store = layer;
        }
        layers.push(Faulty::new(store));
        TestStore { memory, layers, clock: self.clock.clone() }
    }

    /// Sets the current time of day, which decides when jobs are due. It applies to handles that this value
    /// creates afterwards, so clones can imitate hosts whose clocks differ.
    #[must_use]
    pub fn at_time(self, now: SystemTime) -> TestStore {
        TestStore { clock: Clock::for_tests_at(now).0, ..self }
    }

    /// Returns a handle with default settings. Each handle competes like a separate process, but shares this
    /// value's faults.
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
        Locks::builder_of(self.own_faults().clone()).clock(self.clock.clone())
    }

    /// Ends the lease on this name. Use [`NotHeld`](LossReason::NotHeld) to simulate an operator breaking
    /// it, or [`Expired`](LossReason::Expired) to simulate an unreachable store. The holder is notified
    /// immediately, whichever client it uses, and the lock becomes free. Returns false if the lock was not held or the
    /// name is invalid.
    #[must_use = "false means that the lock was not held"]
    pub fn lose(&self, name: impl AsRef<str>, why: LossReason) -> bool {
        let Ok(name) = LockName::new(name) else { return false };
        // Only the first layer has seen the claims of every client. It calls the memory directly, which answers at once.
        block_on(self.layers[0].lose(&name, why)).is_ok_and(|lost| lost > 0)
    }

    fn own_faults(&self) -> &Arc<Faulty> {
        self.layers.last().expect("BUG: a test store has at least one layer")
    }
}

impl Deref for TestStore {
    type Target = Faulty;

    fn deref(&self) -> &Faulty {
        self.own_faults()
    }
}

impl Default for TestStore {
    fn default() -> TestStore {
        TestStore::new()
    }
}
