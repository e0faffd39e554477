//! The blocking [`RwLock`].

use super::description::Description;
use super::guard::BlockingGuard;
use super::scoped::run_methods;
use crate::locks::Guard;
use crate::types::Result;

/// The blocking version of [`crate::RwLock`].
pub type RwLock<G = crate::LockGuard> = Description<crate::RwLock<G>>;

impl<G: Guard> Description<crate::RwLock<G>> {
    /// Acquires a shared read lock, waiting while a writer holds the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](super::Lock::acquire).
    pub fn read(&self) -> Result<BlockingGuard<G::Read>> {
        self.wait_for(self.inner().read()).map(BlockingGuard::new)
    }

    /// Acquires a read lock without waiting. Returns `None` if a writer holds the lock or is waiting for it.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](super::Lock::try_acquire).
    pub fn try_read(&self) -> Result<Option<BlockingGuard<G::Read>>> {
        Ok(self.wait_for(self.inner().try_read())?.map(BlockingGuard::new))
    }

    /// Acquires the exclusive write lock, waiting while others hold the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](super::Lock::acquire).
    pub fn write(&self) -> Result<BlockingGuard<G>> {
        self.wait_for(self.inner().write()).map(BlockingGuard::new)
    }

    /// Acquires the write lock without waiting. Returns `None` if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](super::Lock::try_acquire).
    pub fn try_write(&self) -> Result<Option<BlockingGuard<G>>> {
        Ok(self.wait_for(self.inner().try_write())?.map(BlockingGuard::new))
    }

    run_methods!("a read lock", G::Read, read, try_read => run_read, run_read_or_skip);
    run_methods!("the write lock", G, write, try_write => run_write, run_write_or_skip);
}
