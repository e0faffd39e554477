//! [`Fenced`]: a guard whose token the store promises to keep in order.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::guard::sealed::Held;
use super::guard::{Guard, LockGuard, Permit, ReadGuard};
use super::held_lease::HeldLease;
use crate::types::sequencer::Sequencer;
use crate::types::{FencingToken, Guarantees, Result, Share};

/// A guard with a [`token`](Fenced::token) whose order the store guarantees. It dereferences to the
/// underlying unfenced guard.
///
/// ```
/// # use lock_core as leasehold;
/// async fn show_token(locks: &leasehold::FencedLocks) -> leasehold::Result<()> {
///     let guard = locks.lock("invoice/42").acquire().await?;
///     println!("for a fence in this program: {}", guard.token());
///     println!("for a fence in another program: {}", guard.sequencer());
///     guard.release().await
/// }
/// ```
///
/// A function whose writes must be fenced should take a [`FencedGuard`]. Passing an unfenced guard does not
/// compile, and neither does passing a read guard, whose token does not exclude other readers:
///
/// ```compile_fail,E0308
/// # use lock_core as leasehold;
/// # use leasehold::{FencedGuard, LockGuard};
/// fn write_invoice(guard: &FencedGuard) {}
/// fn with_an_unfenced_guard(guard: &LockGuard) {
///     write_invoice(guard);
/// }
/// ```
///
/// ```compile_fail,E0308
/// # use lock_core as leasehold;
/// # use leasehold::{FencedGuard, FencedReadGuard};
/// fn write_invoice(guard: &FencedGuard) {}
/// fn with_the_guard_of_a_reader(guard: &FencedReadGuard) {
///     write_invoice(guard);
/// }
/// ```
#[must_use = "dropping the guard releases the lock; bind it to a name (`let _ = …` drops it)"]
pub struct Fenced<T> {
    guard: T,
    token: FencingToken,
}

/// An exclusive lock guard with a guaranteed fencing token.
///
/// The locks of [`FencedLocks`](crate::FencedLocks) return it. It has the methods of [`Fenced`], such as
/// [`token`](Fenced::token), and dereferences to [`LockGuard`]. Take it as a parameter wherever a write must be fenced:
///
/// ```
/// # use lock_core as leasehold;
/// use leasehold::{Fence, FencedGuard};
///
/// async fn save(fence: &Fence, guard: &FencedGuard, text: String) -> std::io::Result<()> {
///     // Fails without writing if a later holder has entered the fence.
///     fence.write_blocking(guard.name(), guard.token(), || std::fs::write("ledger", text)).await?
/// }
/// ```
pub type FencedGuard = Fenced<LockGuard>;

/// A read guard whose token is greater than that of every earlier writer.
pub type FencedReadGuard = Fenced<ReadGuard>;

/// A semaphore permit with a fencing token. A fence rejects its writes after a later exclusive holder, but
/// does not limit how many permit holders write. If that matters, use
/// [`Locks::any_of`](crate::Locks::any_of) with a fence for each name.
///
/// A fence tracks tokens by name only, so a semaphore and a lock that share a fence need different names.
pub type FencedPermit = Fenced<Permit>;

impl<T: Held> Fenced<T> {
    /// Returns the fencing token, which is greater than that of every earlier conflicting holder of this
    /// name. Send it with every write, so that a [`Fence`](crate::Fence) at the resource can reject smaller
    /// ones.
    pub fn token(&self) -> &FencingToken {
        &self.token
    }

    /// Returns a [`Sequencer`] that identifies this lease to other programs.
    pub fn sequencer(&self) -> Sequencer {
        let claim = self.guard.lease().claim();
        Sequencer::new(claim.name().clone(), self.token.clone(), claim.holder())
    }

    /// Releases the lock, like [`LockGuard::release`].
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

    /// Splits this into the unfenced guard and the token.
    pub fn into_parts(self) -> (T, FencingToken) {
        (self.guard, self.token)
    }
}

impl<T: Held> From<&Fenced<T>> for Sequencer {
    fn from(guard: &Fenced<T>) -> Sequencer {
        guard.sequencer()
    }
}

impl<T: Held> From<&Arc<Fenced<T>>> for Sequencer {
    fn from(guard: &Arc<Fenced<T>>) -> Sequencer {
        guard.sequencer()
    }
}

impl FencedGuard {
    /// Downgrades to a read lock, like [`LockGuard::downgrade`]. The token number is unchanged.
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
    /// Upgrades to a write lock with a new token if there is no other reader, like
    /// [`ReadGuard::try_upgrade`].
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
