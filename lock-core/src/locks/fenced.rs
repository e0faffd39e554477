//! [`Fenced`]: a guard whose token the store promises to keep in order.

use std::fmt;
use std::ops::Deref;

use super::guard::sealed::Held;
use super::guard::{Guard, LockGuard, Permit, ReadGuard};
use super::held_lease::HeldLease;
use super::sequencer::Sequencer;
use crate::words::{FencingToken, Guarantees, Result, Share};

/// A guard whose [`token`](Fenced::token) the store promises to keep in order. It derefs to the
/// guard without that promise.
///
/// A function whose writes must be fenced takes a [`FencedGuard`]. An unfenced guard in its place
/// does not compile, nor does that of a reader, whose token does not exclude other readers:
///
/// ```compile_fail,E0308
/// # use lock_core::{FencedGuard, LockGuard};
/// fn write_invoice(guard: &FencedGuard) {}
/// fn with_an_unfenced_guard(guard: &LockGuard) {
///     write_invoice(guard);
/// }
/// ```
///
/// ```compile_fail,E0308
/// # use lock_core::{FencedGuard, FencedReadGuard};
/// fn write_invoice(guard: &FencedGuard) {}
/// fn with_the_guard_of_a_reader(guard: &FencedReadGuard) {
///     write_invoice(guard);
/// }
/// ```
#[must_use = "dropping the guard releases the lock immediately; bind it to a name (`let _ = …` drops it)"]
pub struct Fenced<T> {
    guard: T,
    token: FencingToken,
}

/// Holds a lock whose token the store promises to keep in order.
pub type FencedGuard = Fenced<LockGuard>;

/// Holds a name with other readers; its token is greater than that of every earlier writer.
pub type FencedReadGuard = Fenced<ReadGuard>;

/// Holds one permit of several. A fence keeps it from writing after a later exclusive holder; it
/// does not limit the number of permit holders that write. Where that matters, take
/// [`Locks::any_of`](crate::Locks::any_of), with a fence for each name.
///
/// A fence knows names only: a semaphore and a lock that meet at one fence need different ones.
pub type FencedPermit = Fenced<Permit>;

impl<T: Held> Fenced<T> {
    /// The fencing token: greater than that of every earlier holder of this name whose lease
    /// excluded this one. Send it with every write, and let a [`Fence`](crate::Fence) at the
    /// resource refuse a smaller one.
    pub fn token(&self) -> &FencingToken {
        &self.token
    }

    /// The proof of this lease as a value, to be sent to other programs.
    pub fn sequencer(&self) -> Sequencer {
        let claim = self.guard.lease().claim();
        Sequencer::new(claim.name().clone(), self.token.clone(), claim.holder())
    }

    /// Gives it back, as [`LockGuard::release`].
    ///
    /// # Errors
    ///
    /// As [`LockGuard::release`].
    ///
    /// # Cancel safety
    ///
    /// As [`LockGuard::release`].
    pub async fn release(self) -> Result<()> {
        self.guard.into_lease().release().await
    }

    /// The guard without its promise, and the token.
    pub fn into_parts(self) -> (T, FencingToken) {
        (self.guard, self.token)
    }
}

impl<T: Held> From<&Fenced<T>> for Sequencer {
    fn from(guard: &Fenced<T>) -> Sequencer {
        guard.sequencer()
    }
}

impl FencedGuard {
    /// Lets readers in, as [`LockGuard::downgrade`]. The number of the token stays.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::downgrade`].
    ///
    /// # Cancel safety
    ///
    /// As [`LockGuard::downgrade`].
    pub async fn downgrade(self) -> Result<FencedReadGuard> {
        let mut lease = self.guard.into_lease();
        lease.downgrade().await?;
        Held::of(lease)
    }
}

impl FencedReadGuard {
    /// Becomes the writer if there is no other reader, as [`ReadGuard::try_upgrade`]. The writer has
    /// a new token.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::downgrade`].
    ///
    /// # Cancel safety
    ///
    /// As [`ReadGuard::try_upgrade`].
    pub async fn try_upgrade(self) -> Result<Result<FencedGuard, FencedReadGuard>> {
        let mut lease = self.guard.into_lease();
        Ok(if lease.convert(Share::Write).await? { Ok(Held::of(lease)?) } else { Err(Held::of(lease)?) })
    }
}

impl Guard for FencedGuard {
    type Read = FencedReadGuard;
    type Permit = FencedPermit;

    const LEAST: Guarantees = Guarantees::FOR_CORRECTNESS;
}

impl<T: Held> Held for Fenced<T> {
    fn of(lease: HeldLease) -> Result<Fenced<T>> {
        let token = lease.promised_token()?;
        Ok(Fenced { guard: T::of(lease)?, token })
    }

    fn lease(&self) -> &HeldLease {
        self.guard.lease()
    }

    fn into_lease(self) -> HeldLease {
        self.guard.into_lease()
    }
}

impl<T> Deref for Fenced<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T: fmt::Debug> fmt::Debug for Fenced<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fenced").field("guard", &self.guard).field("token", &self.token).finish()
    }
}
