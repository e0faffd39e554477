//! Blocking lock sets: all of several locks, or any one of them.

use std::time::Duration;

use super::description::Description;
use super::guard::{BlockingGuard, run_if_held};
use super::scoped::run_methods;
use super::wait_for::wait_for;
use crate::client::locks::Guard;
use crate::client::locks::guard::sealed::Held;
use crate::client::locks::leases::HasLeases as _;
use crate::types::{LossReason, Result};

/// The blocking version of [`crate::AllOf`].
pub type AllOf<G = crate::LockGuard> = Description<crate::AllOf<G>>;

/// The blocking version of [`crate::AnyOf`].
pub type AnyOf<G = crate::LockGuard> = Description<crate::AnyOf<G>>;

/// The blocking version of [`crate::MultiGuard`].
pub type MultiGuard<G = crate::LockGuard> = BlockingGuard<crate::MultiGuard<G>>;

impl<G: Guard> Description<crate::AllOf<G>> {
    /// Applies settings to each lock, like [`crate::AllOf::each`].
    #[must_use]
    pub fn each(self, set: impl FnMut(crate::Lock<G>) -> crate::Lock<G>) -> Self {
        self.map(|locks| locks.each(set))
    }

    /// Sets the TTL of each lock, like [`crate::AllOf::ttl`].
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        self.map(|locks| locks.ttl(ttl))
    }

    /// Sets the wait limit, like [`crate::AllOf::wait`].
    #[must_use]
    pub fn wait(self, limit: Duration) -> Self {
        self.map(|locks| locks.wait(limit))
    }

    /// Acquires all the locks. If one fails, those already acquired are released.
    ///
    /// # Errors
    ///
    /// As [`crate::AllOf::acquire`] and [`Lock::acquire`](super::Lock::acquire).
    pub fn acquire(&self) -> Result<MultiGuard<G>> {
        self.wait_for(self.inner().acquire()).map(BlockingGuard::of_several)
    }

    /// Acquires all the locks if they are all free. Otherwise returns `None` and holds none of them.
    ///
    /// # Errors
    ///
    /// As [`crate::AllOf::try_acquire`] and [`Lock::try_acquire`](super::Lock::try_acquire).
    pub fn try_acquire(&self) -> Result<Option<MultiGuard<G>>> {
        Ok(self.wait_for(self.inner().try_acquire())?.map(BlockingGuard::of_several))
    }

    run_methods!("all the locks", crate::MultiGuard<G>, acquire, try_acquire => run, run_or_skip);
}

impl<G: Guard> Description<crate::AnyOf<G>> {
    /// Applies settings to each lock, like [`crate::AnyOf::each`].
    #[must_use]
    pub fn each(self, set: impl FnMut(crate::Lock<G>) -> crate::Lock<G>) -> Self {
        self.map(|locks| locks.each(set))
    }

    /// Sets the TTL of each lock, like [`crate::AnyOf::ttl`].
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        self.map(|locks| locks.ttl(ttl))
    }

    /// Sets the wait limit, like [`crate::AnyOf::wait`].
    #[must_use]
    pub fn wait(self, limit: Duration) -> Self {
        self.map(|locks| locks.wait(limit))
    }

    /// Acquires a free lock, or else the first one that becomes free.
    ///
    /// # Errors
    ///
    /// As [`crate::AnyOf::acquire`] and [`Lock::acquire`](super::Lock::acquire).
    pub fn acquire(&self) -> Result<BlockingGuard<G>> {
        self.wait_for(self.inner().acquire()).map(BlockingGuard::new)
    }

    /// Acquires one of the locks without waiting. Returns `None` if all are held.
    ///
    /// # Errors
    ///
    /// As [`crate::AnyOf::try_acquire`] and [`Lock::try_acquire`](super::Lock::try_acquire).
    pub fn try_acquire(&self) -> Result<Option<BlockingGuard<G>>> {
        Ok(self.wait_for(self.inner().try_acquire())?.map(BlockingGuard::new))
    }

    run_methods!("one of the locks", G, acquire, try_acquire => run, run_or_skip);
}

impl<G: Held> MultiGuard<G> {
    /// Combines guards into one, like [`crate::MultiGuard::join`].
    pub fn join(guards: impl IntoIterator<Item = BlockingGuard<G>>) -> MultiGuard<G> {
        BlockingGuard::of_several(crate::MultiGuard::join(guards.into_iter().map(BlockingGuard::into_async)))
    }

    /// Runs `work` if all leases are valid, like [`LockGuard::while_held`](super::LockGuard::while_held).
    /// The work should [check](crate::MultiGuard::check) them between steps.
    ///
    /// # Errors
    ///
    /// Returns the reason for the first lost lease.
    pub fn while_held<W>(&self, work: impl FnOnce(&crate::MultiGuard<G>) -> W) -> Result<W, LossReason> {
        run_if_held(|| self.check(), self.leases().span(), || self.leases().scope().enter(|| work(self)))
    }

    /// Releases all the locks. Returns `Ok` if all were held until now.
    ///
    /// # Errors
    ///
    /// Returns the first error, as for [`LockGuard::release`](super::LockGuard::release).
    pub fn release(self) -> Result<()> {
        wait_for(self.into_async().release())
    }
}
