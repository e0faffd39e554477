//! [`BlockingGuard`]: a guard whose methods wait on the caller's thread.

use std::ops::Deref;

use tracing::Span;

use super::wait_for::wait_for;
use crate::locks::Validity;
use crate::locks::guard::sealed::Held;
use crate::observe;
use crate::words::{LossReason, Result};

/// A guard whose methods wait on the caller's thread. It derefs to the guard of async code, and so
/// to [`Validity`]: `guard.check()`, `guard.remaining()`, `guard.token()` are the same.
///
/// It is renewed in the background, whatever its thread does. Dropping it gives the lock back in the
/// background, and never blocks; [`Locks::close`](super::Locks::close) waits for that.
///
/// [`LockGuard`], [`FencedGuard`], [`ReadGuard`], [`Permit`], [`Leader`](super::Leader) and
/// [`MultiGuard`](super::MultiGuard) are its names.
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock immediately; bind it to a name (`let _ = …` drops it)"]
pub struct BlockingGuard<T>(T);

/// Holds a lock, as [`crate::LockGuard`].
pub type LockGuard = BlockingGuard<crate::LockGuard>;
/// Holds a lock whose token the store promises to keep in order, as [`crate::FencedGuard`].
pub type FencedGuard = BlockingGuard<crate::FencedGuard>;
/// Holds a name together with other readers, as [`crate::ReadGuard`].
pub type ReadGuard = BlockingGuard<crate::ReadGuard>;
/// Holds a name together with other readers, with a token, as [`crate::FencedReadGuard`].
pub type FencedReadGuard = BlockingGuard<crate::FencedReadGuard>;
/// Holds one permit of a semaphore, as [`crate::Permit`].
pub type Permit = BlockingGuard<crate::Permit>;
/// Holds one permit of a semaphore, with a token, as [`crate::FencedPermit`].
pub type FencedPermit = BlockingGuard<crate::FencedPermit>;

impl<T> BlockingGuard<T> {
    pub(super) fn new(guard: T) -> BlockingGuard<T> {
        BlockingGuard(guard)
    }

    /// The guard of async code, which holds the same.
    pub fn into_async(self) -> T {
        self.0
    }
}

impl<T: Held> BlockingGuard<T> {
    /// Runs `work` if the lease is valid, and gives it the [`Validity`] to ask. Nothing stops the
    /// work when the lease is lost: it calls [`check`](Validity::check) between its steps, and
    /// [`sleep_blocking`](Validity::sleep_blocking) for its pauses.
    ///
    /// `Ok` means that the lease was valid from the beginning of `work` to its end. Work that ends
    /// after the loss is reported as lost although it ended.
    ///
    /// ```
    /// # fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::Locks::new(lock_core::MemoryStore::new()).blocking();
    /// let guard = locks.lock("import").acquire()?;
    /// let rows = guard.while_held(|lease| -> lock_core::Result<u32> {
    ///     let mut rows = 0;
    ///     while rows < 1000 {
    ///         lease.check()?;
    ///         rows += 100;
    ///     }
    ///     Ok(rows)
    /// })??;
    /// # assert_eq!(rows, 1000);
    /// # guard.release()
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The reason of the loss.
    pub fn while_held<W>(&self, work: impl FnOnce(&Validity) -> W) -> Result<W, LossReason> {
        let validity = self.0.lease().validity();
        run_if_held(|| validity.check(), validity.work_span(), || work(validity))
    }

    /// Renews the lease now, in addition to the renewals in the background.
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::renew`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig)
    /// [in async code](super#in-async-code) that must not wait.
    pub fn renew(&self) -> Result<()> {
        wait_for(self.0.lease().renew())
    }

    /// Gives it back: `Ok` if it was held until now.
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::release`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig)
    /// [in async code](super#in-async-code) that must not wait: then it is given back in the
    /// background.
    pub fn release(self) -> Result<()> {
        wait_for(self.0.into_lease().release())
    }
}

/// Runs `work` inside of `span` if `check` succeeds before it and after it.
pub(super) fn run_if_held<W>(
    check: impl Fn() -> Result<(), LossReason>,
    span: Span,
    work: impl FnOnce() -> W,
) -> Result<W, LossReason> {
    check()?;
    let output = span.in_scope(work);
    let held = check();
    observe::note_failure(&span, held.as_ref().err());
    held.map(|()| output)
}

impl LockGuard {
    /// Lets readers in, as [`crate::LockGuard::downgrade`].
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn downgrade(self) -> Result<ReadGuard> {
        wait_for(self.0.downgrade()).map(BlockingGuard)
    }
}

impl FencedGuard {
    /// Lets readers in, as [`crate::LockGuard::downgrade`]. The number of the token stays.
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn downgrade(self) -> Result<FencedReadGuard> {
        wait_for(self.0.downgrade()).map(BlockingGuard)
    }
}

impl ReadGuard {
    /// Becomes the writer if there is no other reader, as [`crate::ReadGuard::try_upgrade`].
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn try_upgrade(self) -> Result<Result<LockGuard, ReadGuard>> {
        Ok(wait_for(self.0.try_upgrade())?.map(BlockingGuard).map_err(BlockingGuard))
    }
}

impl FencedReadGuard {
    /// Becomes the writer if there is no other reader, as [`crate::ReadGuard::try_upgrade`]. The
    /// writer has a new token.
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn try_upgrade(self) -> Result<Result<FencedGuard, FencedReadGuard>> {
        Ok(wait_for(self.0.try_upgrade())?.map(BlockingGuard).map_err(BlockingGuard))
    }
}

impl<T> Deref for BlockingGuard<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
