//! [`Lock`]: the description of a lock, for threads.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::description::Description;
use super::guard::BlockingGuard;
use crate::locks::Guard;
use crate::locks::scoped::unless_lost;
use crate::words::{Holder, LockName, Result};

/// The blocking version of [`crate::Lock`].
pub type Lock<G = crate::LockGuard> = Description<crate::Lock<G>>;

impl<G: Guard> Description<crate::Lock<G>> {
    /// Returns the lock's name.
    ///
    /// # Errors
    ///
    /// As [`crate::Lock::name`].
    pub fn name(&self) -> Result<&LockName> {
        self.inner().name()
    }

    /// Disables lease renewal, like [`crate::Lock::fixed`].
    #[must_use]
    pub fn fixed(self) -> Self {
        self.map(crate::Lock::fixed)
    }

    /// Acquires with this holder ID, like [`crate::Lock::as_holder`].
    #[must_use]
    pub fn as_holder(self, holder: Holder) -> Self {
        self.map(|lock| lock.as_holder(holder))
    }

    /// Acquires the lock, blocking the thread for up to the limit set by [`wait`](Description::wait).
    ///
    /// # Errors
    ///
    /// As [`crate::Lock::acquire`]; [`Cancelled`](crate::ErrorKind::Cancelled) if another thread
    /// [cancelled](Description::cancelled_by) the wait; [`InvalidConfig`](crate::ErrorKind::InvalidConfig)
    /// [in async code](super#in-async-code) that cannot block.
    pub fn acquire(&self) -> Result<BlockingGuard<G>> {
        self.wait_for(self.inner().acquire()).map(BlockingGuard::new)
    }

    /// Tries to acquire the lock with a single request, without waiting. Returns `None` if it is held.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Description::acquire), without [`Contended`](crate::ErrorKind::Contended).
    pub fn try_acquire(&self) -> Result<Option<BlockingGuard<G>>> {
        Ok(self.wait_for(self.inner().try_acquire())?.map(BlockingGuard::new))
    }

    /// Acquires the lock, runs `work` and releases the lock, like [`crate::Lock::run`]. The work is not
    /// interrupted if the lease is lost: it should [check](crate::Validity::check) the guard between steps.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Description::acquire) and [`crate::Lock::run`].
    pub fn run<T>(&self, work: impl FnOnce(&BlockingGuard<G>) -> T) -> Result<T> {
        run_and_release(self.acquire()?, work)
    }

    /// Like [`run`](Description::run), but returns `None` without waiting if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`try_acquire`](Description::try_acquire) and [`crate::Lock::run`].
    pub fn try_run<T>(&self, work: impl FnOnce(&BlockingGuard<G>) -> T) -> Result<Option<T>> {
        self.try_acquire()?.map(|guard| run_and_release(guard, work)).transpose()
    }
}

fn run_and_release<G: Guard, T>(guard: BlockingGuard<G>, work: impl FnOnce(&BlockingGuard<G>) -> T) -> Result<T> {
    // The panic is resumed below, so no broken state is observed.
    let ended = catch_unwind(AssertUnwindSafe(|| guard.while_held(|_| work(&guard))));
    let released = guard.release();
    unless_lost(ended.unwrap_or_else(|panic| resume_unwind(panic))?, released)
}
