//! [`LockGuard`], [`ReadGuard`] and [`Permit`]: the guards of held leases.

use std::fmt;
use std::ops::Deref;

use super::held_lease::HeldLease;
use super::validity::Validity;
use crate::words::{FencingToken, Guarantees, Result, Share};

/// Declares a guard, with what every guard has.
macro_rules! guard {
    ($(#[$doc:meta])* $guard:ident) => {
        $(#[$doc])*
        #[must_use = "dropping the guard releases the lock immediately; bind it to a name (`let _ = …` drops it)"]
        pub struct $guard(pub(super) HeldLease);

        impl $guard {
            /// The fencing token, where the store issues one. It is no promise: the store's
            /// [`Guarantees`] say which faults the order of tokens survives. For writes that must be
            /// fenced take a guard of [`FencedLocks`](crate::FencedLocks).
            pub fn token_if_any(&self) -> Option<&FencingToken> {
                self.0.token()
            }

            /// Renews the lease now, in addition to the renewals in the background.
            ///
            /// # Errors
            ///
            /// [`Lost`](crate::ErrorKind::Lost) if the lease is lost;
            /// [`TimedOut`](crate::ErrorKind::TimedOut),
            /// [`Unavailable`](crate::ErrorKind::Unavailable) or
            /// [`Denied`](crate::ErrorKind::Denied) if no answer came: then the lease is neither
            /// extended nor lost, and stays valid for as long as before.
            ///
            /// # Cancel safety
            ///
            /// A dropped renewal counts as one without an answer.
            pub async fn renew(&self) -> Result<()> {
                self.0.renew().await
            }

            /// Waives the time for which it was to be
            /// [held at least](crate::Lock::hold_at_least): a release frees the name at once. For
            /// work that failed, and that another holder may do now.
            pub fn waive_hold(&self) {
                self.0.waive_hold();
            }

            /// Gives it back: `Ok` if it was held until now.
            ///
            /// # Errors
            ///
            /// [`Lost`](crate::ErrorKind::Lost) if the lease was lost before; otherwise, if no
            /// answer came, the store's error: then it is unknown if the name is free, and giving it
            /// back continues in the background.
            ///
            /// # Cancel safety
            ///
            /// If the future is dropped, it is given back in the background.
            pub async fn release(self) -> Result<()> {
                self.0.release().await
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
    /// Holds a lock until it is released, dropped or lost.
    ///
    /// It derefs to [`Validity`]: `guard.is_valid()`, `guard.lost().await`,
    /// `guard.while_held(work).await`. Unless the lock was made [`fixed`](crate::Lock::fixed), it is
    /// renewed in the background at a third of its TTL.
    ///
    /// Dropping it gives the lock back in the background; that never blocks and never panics, with or
    /// without a runtime. Dropping is not immediate: [`Locks::close`](crate::Locks::close) waits for
    /// it, while [`release`](LockGuard::release) gives the lock back now and returns the result.
    LockGuard
}

guard! {
    /// Holds a name together with other readers, and without a writer, until it is released, dropped
    /// or lost; made by [`RwLock::read`](crate::RwLock::read). Everything else is as for a
    /// [`LockGuard`].
    ReadGuard
}

guard! {
    /// Holds one permit of a [`Semaphore`](crate::Semaphore) until it is released, dropped or lost.
    /// Everything else is as for a [`LockGuard`].
    Permit
}

impl LockGuard {
    /// Lets readers in: the write lock becomes a read lock, in one step, and no writer gets in
    /// between.
    ///
    /// # Errors
    ///
    /// [`Lost`](crate::ErrorKind::Lost) if the lease is lost, and
    /// [`TooWeak`](crate::ErrorKind::TooWeak) for a store that does not offer it; then the lock is
    /// given back. A store that does not answer is asked again until the lease is lost.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is given back in the background.
    pub async fn downgrade(self) -> Result<ReadGuard> {
        let mut lease = self.0;
        lease.downgrade().await?;
        Ok(ReadGuard(lease))
    }
}

impl ReadGuard {
    /// Becomes the writer, in one step, if there is no other reader; otherwise the inner `Err` has
    /// this guard, as it was. It never waits: two readers that waited for each other would wait for
    /// ever. To wait, release it, and acquire the write lock.
    ///
    /// A reader that was a writer stays one if the store did not answer at once when it was
    /// [downgraded](LockGuard::downgrade): that call may still arrive, and would let readers in beside
    /// the writer.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::downgrade`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, it is given back in the background.
    pub async fn try_upgrade(self) -> Result<Result<LockGuard, ReadGuard>> {
        let mut lease = self.0;
        Ok(if lease.convert(Share::Write).await? { Ok(LockGuard(lease)) } else { Err(ReadGuard(lease)) })
    }
}

/// The two kinds of guards of a lock: [`LockGuard`] for efficiency,
/// [`FencedGuard`](crate::FencedGuard) for correctness; and of what kind the others then are. Sealed.
pub trait Guard: sealed::Held + Deref + fmt::Debug + Send + Sync + 'static {
    /// The guard of a reader.
    type Read: sealed::Held + fmt::Debug + Send + Sync + 'static;
    /// The guard of a permit.
    type Permit: sealed::Held + fmt::Debug + Send + Sync + 'static;

    #[doc(hidden)]
    /// Guarantees that a store must have for such guards.
    const LEAST: Guarantees;
}

impl Guard for LockGuard {
    type Read = ReadGuard;
    type Permit = Permit;

    const LEAST: Guarantees = Guarantees::NONE;
}

pub(crate) mod sealed {
    use super::{HeldLease, Result};

    /// A guard, which has a lease.
    pub trait Held: Sized {
        /// Makes this kind of guard of a granted lease.
        fn of(lease: HeldLease) -> Result<Self>;

        fn lease(&self) -> &HeldLease;

        fn into_lease(self) -> HeldLease;
    }
}
