//! [`LockGuard`], [`ReadGuard`] and [`Permit`]: the guards of held leases.

use std::fmt;
use std::ops::Deref;

use super::held_lease::HeldLease;
use super::validity::Validity;
use crate::client::engine::ReleaseWait;
use crate::types::{FencingToken, Guarantees, HeldBy, LossReason, Result, Share};

/// Declares a guard type with the common methods.
macro_rules! guard {
    ($(#[$doc:meta])* $guard:ident) => {
        $(#[$doc])*
        #[must_use = "dropping the guard releases the lock; bind it to a name (`let _ = …` drops it)"]
        pub struct $guard(pub(super) HeldLease);

        impl $guard {
            /// Returns the fencing token, if the store issues one. Its order survives only the faults listed
            /// in the store's [`Guarantees`]. For writes that must be fenced, use a guard from
            /// [`FencedLocks`](crate::FencedLocks).
            pub fn token_if_any(&self) -> Option<&FencingToken> {
                self.0.token()
            }

            /// Renews the lease now, in addition to the background renewals. Behind a proxy, a success may leave less
            /// than the whole TTL, so rely only on [`remaining`](Validity::remaining).
            ///
            /// # Errors
            ///
            /// [`Lost`](crate::ErrorKind::Lost) if the lease is lost.
            /// [`TimedOut`](crate::ErrorKind::TimedOut), [`Unavailable`](crate::ErrorKind::Unavailable) or
            /// [`Denied`](crate::ErrorKind::Denied) if the renewal was not confirmed; the lease then keeps
            /// its previous deadline.
            ///
            /// # Cancel safety
            ///
            /// If the future is dropped, the renewal counts as unconfirmed.
            pub async fn renew(&self) -> Result<()> {
                self.0.renew().await
            }

            /// Cancels the [minimum hold time](crate::Lock::hold_at_least), so that a release frees the lock
            /// immediately. Use it when the work failed and another holder may retry.
            pub fn waive_hold(&self) {
                self.0.waive_hold();
            }

            /// Releases the lock. Returns `Ok` if it was held until now.
            ///
            /// # Errors
            ///
            /// [`Lost`](crate::ErrorKind::Lost) if the lease was already lost. A temporary error is retried
            /// for 30 seconds, or while a [minimum hold time](crate::Lock::hold_at_least) is left, but not after
            /// the lease would have expired. If it lasts, or the store does not respond, returns the store's error:
            /// the lock may or may not be free, and the release continues in the background. That error is also
            /// returned if a reply was lost and the retry found the lock free, because the lease is then unverified.
            ///
            /// # Cancel safety
            ///
            /// If the future is dropped, the lock is released in the background.
            pub async fn release(self) -> Result<()> {
                self.0.release_in_place(ReleaseWait::Retries).await
            }
        }

        impl Deref for $guard {
            type Target = Validity;

            fn deref(&self) -> &Validity {
                self.0.validity()
            }
        }

        impl fmt::Debug for $guard {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let mut shown = f.debug_struct(stringify!($guard));
                shown.field("validity", self.0.validity()).field("token", &self.0.token()).finish()
            }
        }

        impl sealed::Held for $guard {
            fn of(lease: HeldLease) -> Result<$guard> {
                Ok($guard(lease))
            }

            fn lease(&self) -> &HeldLease {
                &self.0
            }

            fn into_lease(self) -> HeldLease {
                self.0
            }
        }
    };
}

guard! {
    /// A guard that holds a lock until it is released, dropped or lost.
    ///
    /// It dereferences to [`Validity`], which provides `guard.is_valid()`, `guard.lost().await` and
    /// `guard.while_held(work).await`. Unless the lock is [`fixed`](crate::Lock::fixed), the lease is
    /// renewed in the background every third of its TTL.
    ///
    /// Dropping the guard releases the lock in the background. It never panics, needs no runtime, and does not block a
    /// running one. Use [`release`](LockGuard::release) to release now and get the result. With
    /// [`detect_abandonment`](crate::Lock::detect_abandonment), a dropped guard is reported to the next holder.
    ///
    /// When a tokio runtime ends, it drops all its tasks before it releases their guards. It then waits up to two
    /// seconds for one attempt to release each guard dropped on it. So returning from `#[tokio::main]` frees the lock.
    /// Other ways to exit need [`Locks::shutdown`](crate::Locks::shutdown). Threads keep working during that wait, so a
    /// thread must own the guard that protects its work.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// async fn export(locks: &leasehold::Locks) -> leasehold::Result<()> {
    ///     let guard = locks.lock("export").acquire().await?;
    ///     for page in 1..=3 {
    ///         guard.check()?; // fails once the lock is lost
    ///         println!("exporting page {page}");
    ///     }
    ///     guard.release().await
    /// }
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # export(&leasehold::Locks::new(leasehold::MemoryStore::new())).await }
    /// ```
    LockGuard
}

guard! {
    /// A guard for a shared read lock, returned by [`RwLock::read`](crate::RwLock::read). It otherwise
    /// behaves like a [`LockGuard`].
    ReadGuard
}

guard! {
    /// A guard for one permit of a [`Semaphore`](crate::Semaphore). It otherwise behaves like a
    /// [`LockGuard`].
    Permit
}

impl LockGuard {
    /// Returns the previous holder if it ended without a release. Always `None` unless the lock was acquired with
    /// [`detect_abandonment`](crate::Lock::detect_abandonment).
    pub fn abandoned_by(&self) -> Option<&HeldBy> {
        self.0.marked.as_ref()?.abandoned_by.get()
    }

    /// Reports this holder to the next one even after a release, because its work has left the data half changed. It
    /// has no effect unless the lock was acquired with [`detect_abandonment`](crate::Lock::detect_abandonment).
    pub fn mark_abandoned(&self) {
        self.0.mark_abandoned();
    }

    /// Atomically downgrades the write lock to a read lock. No other writer can acquire it in between.
    ///
    /// # Errors
    ///
    /// [`Lost`](crate::ErrorKind::Lost) if the lease is lost, or [`TooWeak`](crate::ErrorKind::TooWeak) if
    /// the store does not support downgrades; the lock is then released. If the store does not respond, the
    /// call is retried until the lease is lost.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is released in the background.
    pub async fn downgrade(self) -> Result<ReadGuard> {
        let mut lease = self.0;
        lease.downgrade().await?;
        Ok(ReadGuard(lease))
    }
}

impl ReadGuard {
    /// Atomically upgrades to a write lock if there is no other reader. Otherwise returns this guard
    /// unchanged in the inner `Err`. It never waits, because two upgrading readers would deadlock. To wait,
    /// release the read lock and acquire the write lock.
    ///
    /// A guard cannot be upgraded again if its [downgrade](LockGuard::downgrade) had to be retried: the
    /// earlier request could still arrive and admit readers alongside the writer. If a refused upgrade is
    /// applied late, the guard undoes it within a third of the TTL. During a move between stores, it does not notice
    /// one in the new store, which then keeps other readers out until the guard is released.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::downgrade`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is released in the background.
    pub async fn try_upgrade(self) -> Result<Result<LockGuard, ReadGuard>> {
        let mut lease = self.0;
        let is_upgraded = lease.convert(Share::Write).await?;
        if !is_upgraded {
            return Ok(Err(ReadGuard(lease)));
        }
        Ok(Ok(LockGuard(lease)))
    }
}

/// Selects the guard types of a handle: [`LockGuard`] for efficiency, or [`FencedGuard`](crate::FencedGuard)
/// for correctness. This trait is sealed.
pub trait Guard: sealed::Held + Deref + fmt::Debug + Send + Sync + 'static {
    /// The read guard type.
    type Read: sealed::Held + fmt::Debug + Send + Sync + 'static;
    /// The permit type.
    type Permit: sealed::Held + fmt::Debug + Send + Sync + 'static;

    #[doc(hidden)]
    /// The minimum guarantees that these guards require of a store.
    const LEAST: Guarantees;

    /// Returns the validity of the lease, like [`Validity::validity`].
    fn validity(&self) -> Validity {
        self.lease().validity().validity()
    }

    /// Checks that the lease is valid, like [`Validity::check`].
    ///
    /// # Errors
    ///
    /// Returns the reason if the lease is lost.
    fn check(&self) -> Result<(), LossReason> {
        self.lease().validity().check()
    }

    /// Returns the fencing token, like [`LockGuard::token_if_any`].
    fn token_if_any(&self) -> Option<&FencingToken> {
        self.lease().token()
    }

    /// Cancels the minimum hold time, like [`LockGuard::waive_hold`].
    fn waive_hold(&self) {
        self.lease().waive_hold();
    }

    /// Releases the lock.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::release`].
    ///
    /// # Cancel safety
    ///
    /// As [`LockGuard::release`].
    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.into_lease().release()
    }
}

impl Guard for LockGuard {
    type Read = ReadGuard;
    type Permit = Permit;

    const LEAST: Guarantees = Guarantees::NONE;
}

pub(crate) mod sealed {
    use super::{HeldLease, Result};

    /// A guard, which has a lease.
    pub trait Held: Sized + 'static {
        /// Wraps a granted lease in this guard type.
        fn of(lease: HeldLease) -> Result<Self>;

        fn lease(&self) -> &HeldLease;

        fn into_lease(self) -> HeldLease;
    }
}
