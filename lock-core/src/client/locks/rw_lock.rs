//! [`RwLock`]: a named read-write lock.

use std::sync::Arc;

use super::description::description;
use super::guard::Guard;
use super::handle::EngineHandle;
use super::options::option_methods;
use super::scoped::run_methods;
use crate::types::{LockName, Result, Share};

description! {
    /// A lock for data that many may read at once, but only one may change. Creating it acquires nothing.
    ///
    /// It excludes a [`Lock`](crate::Lock) of the same name. Readers and writers are served in the order in which
    /// their requests reach the store, so later readers cannot starve a waiting writer. A store without a queue admits
    /// no new readers while a writer waits.
    ///
    /// Under an outer timeout, set a shorter [`wait`](RwLock::wait), or overload can stop all work.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let accounts = locks.rw_lock("accounts");
    /// let (one, other) = (accounts.read().await?, accounts.read().await?);
    /// assert!(accounts.try_write().await?.is_none());
    /// one.release().await?;
    /// let writer = other.try_upgrade().await?.expect("it is the only reader");
    /// writer.release().await
    /// # }
    /// ```
    ///
    /// The store must support [`Read`](crate::Offer::Read) for read locks, and
    /// [`Downgrade`](crate::Offer::Downgrade) or [`Upgrade`](crate::Offer::Upgrade) for conversions.
    RwLock
}

/// # Acquiring a guard
impl<G: Guard> RwLock<G> {
    pub(crate) fn new(owner: &Arc<EngineHandle>, name: &str) -> RwLock<G> {
        RwLock::describe(owner, LockName::new(name), Share::Write)
    }

    /// Acquires a shared read lock, waiting while a writer holds the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    pub fn read(&self) -> impl Future<Output = Result<G::Read>> + Send + 'static + use<G> {
        self.acquisition(Share::Read).acquire()
    }

    /// Acquires the exclusive write lock, waiting while others hold the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    pub fn write(&self) -> impl Future<Output = Result<G>> + Send + 'static + use<G> {
        self.acquisition(Share::Write).acquire()
    }

    /// Acquires a read lock without waiting. Returns `None` if a writer holds the lock or is waiting for it.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](crate::Lock::try_acquire).
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    pub fn try_read(&self) -> impl Future<Output = Result<Option<G::Read>>> + Send + 'static + use<G> {
        self.acquisition(Share::Read).try_acquire()
    }

    /// Acquires the write lock without waiting. Returns `None` if the lock is held; a failed attempt does
    /// not block later readers.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](crate::Lock::try_acquire).
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    pub fn try_write(&self) -> impl Future<Output = Result<Option<G>>> + Send + 'static + use<G> {
        self.acquisition(Share::Write).try_acquire()
    }
}

/// # Running work
impl<G: Guard> RwLock<G> {
    run_methods!(
        "a read lock", G::Read, read, try_read =>
        run_read, run_read_or_skip, run_read_owned, run_read_to_completion
    );

    run_methods!(
        "the write lock", G, write, try_write =>
        run_write, run_write_or_skip, run_write_owned, run_write_to_completion
    );

    fn handle(&self) -> Result<Arc<EngineHandle>> {
        Ok(self.owner.clone())
    }
}

/// # Settings
impl<G: Guard> RwLock<G> {
    option_methods!();
}
