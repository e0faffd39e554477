//! The blocking [`Lock`], [`RwLock`] and [`Semaphore`].

use super::description::Description;
use super::guard::BlockingGuard;
use super::multi::MultiGuard;
use super::scoped::{run_and_release, run_methods};
use crate::client::locks::{AwaitTheWorkInsideTheClosure, Guard};
use crate::types::{Holder, LockName, Result};

/// The blocking version of [`crate::Lock`].
pub type Lock<G = crate::LockGuard> = Description<crate::Lock<G>>;

/// # Running work
impl<G: Guard> Description<crate::Lock<G>> {
    run_methods!("the lock", G, acquire, try_acquire => run, run_or_skip);
}

/// # Acquiring a guard
impl<G: Guard> Description<crate::Lock<G>> {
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
}

/// # Settings of a lock
impl<G: Guard> Description<crate::Lock<G>> {
    /// Disables lease renewal, like [`crate::Lock::fixed`].
    #[must_use]
    pub fn fixed(self) -> Self {
        self.map(crate::Lock::fixed)
    }

    /// Makes the guard report a previous holder that ended without a release, like
    /// [`crate::Lock::detect_abandonment`].
    #[must_use]
    pub fn detect_abandonment(self) -> Self {
        self.map(crate::Lock::detect_abandonment)
    }

    /// Acquires with this holder ID, like [`crate::Lock::as_holder`].
    #[must_use]
    pub fn as_holder(self, holder: Holder) -> Self {
        self.map(|lock| lock.as_holder(holder))
    }

    /// Returns the lock's name.
    ///
    /// # Errors
    ///
    /// As [`crate::Lock::name`].
    pub fn name(&self) -> Result<&LockName> {
        self.inner().name()
    }
}

/// The blocking version of [`crate::RwLock`].
pub type RwLock<G = crate::LockGuard> = Description<crate::RwLock<G>>;

/// # Acquiring a guard
impl<G: Guard> Description<crate::RwLock<G>> {
    /// Acquires a shared read lock, waiting while a writer holds the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`].
    pub fn read(&self) -> Result<BlockingGuard<G::Read>> {
        self.wait_for(self.inner().read()).map(BlockingGuard::new)
    }

    /// Acquires the exclusive write lock, waiting while others hold the lock.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`].
    pub fn write(&self) -> Result<BlockingGuard<G>> {
        self.wait_for(self.inner().write()).map(BlockingGuard::new)
    }

    /// Acquires a read lock without waiting. Returns `None` if a writer holds the lock or is waiting for it.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`].
    pub fn try_read(&self) -> Result<Option<BlockingGuard<G::Read>>> {
        Ok(self.wait_for(self.inner().try_read())?.map(BlockingGuard::new))
    }

    /// Acquires the write lock without waiting. Returns `None` if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`].
    pub fn try_write(&self) -> Result<Option<BlockingGuard<G>>> {
        Ok(self.wait_for(self.inner().try_write())?.map(BlockingGuard::new))
    }
}

/// # Running work
impl<G: Guard> Description<crate::RwLock<G>> {
    run_methods!("a read lock", G::Read, read, try_read => run_read, run_read_or_skip);

    run_methods!("the write lock", G, write, try_write => run_write, run_write_or_skip);
}

/// The blocking version of [`crate::Semaphore`].
pub type Semaphore<G = crate::LockGuard> = Description<crate::Semaphore<G>>;

/// # Running work
impl<G: Guard> Description<crate::Semaphore<G>> {
    run_methods!("a permit", G::Permit, acquire, try_acquire => run, run_or_skip);

    /// Runs `work` while holding `count` permits. The work is not interrupted if a lease is lost.
    ///
    /// # Errors
    ///
    /// As [`crate::Semaphore::run_many`] and [`Lock::acquire`].
    pub fn run_many<T, M>(&self, count: u32, work: impl FnOnce(&MultiGuard<G::Permit>) -> T) -> Result<T>
    where
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run_and_release(self.acquire_many(count)?, work)
    }
}

/// # Acquiring a guard
impl<G: Guard> Description<crate::Semaphore<G>> {
    /// Acquires a permit, waiting while all are taken.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`].
    pub fn acquire(&self) -> Result<BlockingGuard<G::Permit>> {
        self.wait_for(self.inner().acquire()).map(BlockingGuard::new)
    }

    /// Acquires a permit without waiting. Returns `None` if all are taken.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`].
    pub fn try_acquire(&self) -> Result<Option<BlockingGuard<G::Permit>>> {
        Ok(self.wait_for(self.inner().try_acquire())?.map(BlockingGuard::new))
    }

    /// Acquires `count` permits, all or none, like [`crate::Semaphore::acquire_many`].
    ///
    /// # Errors
    ///
    /// As [`crate::Semaphore::acquire_many`] and [`Lock::acquire`].
    pub fn acquire_many(&self, count: u32) -> Result<MultiGuard<G::Permit>> {
        self.wait_for(self.inner().acquire_many(count)).map(BlockingGuard::of_several)
    }

    /// Acquires `count` permits if that many are free, like [`crate::Semaphore::try_acquire_many`].
    ///
    /// # Errors
    ///
    /// As [`crate::Semaphore::try_acquire_many`] and [`Lock::try_acquire`].
    pub fn try_acquire_many(&self, count: u32) -> Result<Option<MultiGuard<G::Permit>>> {
        Ok(self.wait_for(self.inner().try_acquire_many(count))?.map(BlockingGuard::of_several))
    }
}
