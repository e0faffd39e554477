//! [`Semaphore`]: the description of a semaphore, for threads.

use super::description::Description;
use super::guard::BlockingGuard;
use super::scoped::run_methods;
use crate::locks::Guard;
use crate::types::Result;

/// The blocking version of [`crate::Semaphore`].
pub type Semaphore<G = crate::LockGuard> = Description<crate::Semaphore<G>>;

impl<G: Guard> Description<crate::Semaphore<G>> {
    /// Acquires a permit, waiting while all are taken.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](super::Lock::acquire).
    pub fn acquire(&self) -> Result<BlockingGuard<G::Permit>> {
        self.wait_for(self.inner().acquire()).map(BlockingGuard::new)
    }

    /// Acquires a permit without waiting. Returns `None` if all are taken.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](super::Lock::try_acquire).
    pub fn try_acquire(&self) -> Result<Option<BlockingGuard<G::Permit>>> {
        Ok(self.wait_for(self.inner().try_acquire())?.map(BlockingGuard::new))
    }

    run_methods!("a permit", G::Permit, acquire, try_acquire => run, run_or_skip);
}
