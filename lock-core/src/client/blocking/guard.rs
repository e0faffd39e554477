//! [`BlockingGuard`]: a guard whose methods wait on the caller's thread.

use std::ops::Deref;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tracing::Span;

use super::wait_for::wait_for;
use crate::client::locks::Validity;
use crate::client::locks::guard::sealed::Held;
use crate::contract::Claim;
use crate::support::block_on::block_on;
use crate::support::{observe, runtime};
use crate::types::Sequencer;
use crate::types::{Clock, Holder, LossReason, Result};

/// A guard with blocking methods. It dereferences to the async guard and to [`Validity`], so
/// `guard.check()`, `guard.remaining()` and `guard.token()` work as usual.
///
/// The lease is renewed in the background even while the thread is busy. Dropping the guard releases the
/// lock and waits for that for up to 2 seconds, so the process may exit afterwards. Inside a tokio runtime
/// it does not wait; the runtime's end does, as does [`Locks::shutdown`](super::Locks::shutdown).
///
/// Use it through the aliases [`LockGuard`], [`FencedGuard`], [`ReadGuard`], [`Permit`],
/// [`Leader`](super::Leader) and [`MultiGuard`](super::MultiGuard).
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock immediately; bind it to a name (`let _ = …` drops it)"]
pub struct BlockingGuard<T>(T, ReleaseWait);

/// The blocking version of [`crate::LockGuard`].
pub type LockGuard = BlockingGuard<crate::LockGuard>;
/// The blocking version of [`crate::FencedGuard`].
pub type FencedGuard = BlockingGuard<crate::FencedGuard>;
/// The blocking version of [`crate::ReadGuard`].
pub type ReadGuard = BlockingGuard<crate::ReadGuard>;
/// The blocking version of [`crate::FencedReadGuard`].
pub type FencedReadGuard = BlockingGuard<crate::FencedReadGuard>;
/// The blocking version of [`crate::Permit`].
pub type Permit = BlockingGuard<crate::Permit>;
/// The blocking version of [`crate::FencedPermit`].
pub type FencedPermit = BlockingGuard<crate::FencedPermit>;

impl<T> BlockingGuard<T> {
    /// Converts this into the async guard for the same lease.
    pub fn into_async(mut self) -> T {
        self.1.0.clear();
        self.0
    }
}

impl<G: Held> BlockingGuard<crate::MultiGuard<G>> {
    pub(super) fn of_several(guard: crate::MultiGuard<G>) -> Self {
        let claims = guard.guards().iter().map(|guard| guard.lease().claim().clone()).collect();
        BlockingGuard(guard, ReleaseWait(claims))
    }
}

impl<T: Held> BlockingGuard<T> {
    pub(super) fn new(guard: T) -> BlockingGuard<T> {
        let claim = guard.lease().claim().clone();
        BlockingGuard(guard, ReleaseWait(vec![claim]))
    }

    /// Wraps the guard of a re-entry, which has no release to wait for.
    pub(super) fn lent(guard: T) -> BlockingGuard<T> {
        BlockingGuard(guard, ReleaseWait(Vec::new()))
    }

    /// Runs `work` if the lease is valid, passing it the [`Validity`]. The work is not interrupted if the
    /// lease is lost: it should call [`check`](Validity::check) between steps, and use
    /// [`sleep_blocking`](Validity::sleep_blocking) to pause.
    ///
    /// `Ok` means that the lease was valid for the whole of `work`. If the lease is lost first, the result
    /// is an error even though the work completed.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new()).blocking();
    /// let guard = locks.lock("import").acquire()?;
    /// let rows = guard.while_held(|lease| -> leasehold::Result<u32> {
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
    /// Returns the reason if the lease was lost.
    pub fn while_held<W>(&self, work: impl FnOnce(&Validity) -> W) -> Result<W, LossReason> {
        let validity = self.0.lease().validity();
        run_if_held(|| validity.check(), validity.work_span(), || validity.scope().enter(|| work(validity)))
    }

    /// Renews the lease now, in addition to the background renewals.
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::renew`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) [in async
    /// code](super#in-async-code) that cannot block.
    pub fn renew(&self) -> Result<()> {
        wait_for(self.0.lease().renew())
    }

    /// Releases the lock. Returns `Ok` if it was held until now.
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::release`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) [in async
    /// code](super#in-async-code) that cannot block, in which case the lock is released in the background.
    pub fn release(self) -> Result<()> {
        wait_for(self.into_async().into_lease().release())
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
    /// Gives up the guard without releasing the lease, like [`crate::LockGuard::detach`].
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::detach`].
    pub fn detach(self) -> Result<Holder> {
        // After a refusal, this waits for the release. A detached lease has none.
        let BlockingGuard(guard, mut wait) = self;
        guard.detach().inspect(|_| wait.0.clear())
    }

    /// Downgrades to a read lock, like [`crate::LockGuard::downgrade`].
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn downgrade(self) -> Result<ReadGuard> {
        wait_for(self.into_async().downgrade()).map(BlockingGuard::new)
    }
}

impl FencedGuard {
    /// Gives up the guard without releasing the lease, like [`crate::LockGuard::detach`].
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::detach`].
    pub fn detach(self) -> Result<Holder> {
        // After a refusal, this waits for the release. A detached lease has none.
        let BlockingGuard(guard, mut wait) = self;
        guard.detach().inspect(|_| wait.0.clear())
    }

    /// Downgrades to a read lock, like [`crate::LockGuard::downgrade`]. The token number is unchanged.
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn downgrade(self) -> Result<FencedReadGuard> {
        wait_for(self.into_async().downgrade()).map(BlockingGuard::new)
    }
}

impl ReadGuard {
    /// Upgrades to a write lock if there is no other reader, like [`crate::ReadGuard::try_upgrade`].
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn try_upgrade(self) -> Result<Result<LockGuard, ReadGuard>> {
        Ok(wait_for(self.into_async().try_upgrade())?.map(BlockingGuard::new).map_err(BlockingGuard::new))
    }
}

impl FencedReadGuard {
    /// Upgrades to a write lock with a new token if there is no other reader, like
    /// [`crate::ReadGuard::try_upgrade`].
    ///
    /// # Errors
    ///
    /// As [`crate::LockGuard::downgrade`].
    pub fn try_upgrade(self) -> Result<Result<FencedGuard, FencedReadGuard>> {
        Ok(wait_for(self.into_async().try_upgrade())?.map(BlockingGuard::new).map_err(BlockingGuard::new))
    }
}

impl<T: Held> From<&BlockingGuard<crate::Fenced<T>>> for Sequencer {
    fn from(guard: &BlockingGuard<crate::Fenced<T>>) -> Sequencer {
        guard.sequencer()
    }
}

impl From<&BlockingGuard<crate::FencedLeader>> for Sequencer {
    fn from(leader: &BlockingGuard<crate::FencedLeader>) -> Sequencer {
        leader.sequencer()
    }
}

impl<T> Deref for BlockingGuard<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// How long dropping a guard waits for its release, which then continues in the background.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_micros(250);

/// Waits, when dropped, until the store has answered the releases of these claims. It must be dropped after
/// their guards.
#[derive(Debug)]
pub(super) struct ReleaseWait(pub(super) Vec<Claim>);

impl Drop for ReleaseWait {
    fn drop(&mut self) {
        // A runtime's thread must not block, and may be the one that has to send the release.
        if Handle::try_current().is_ok() {
            return;
        }
        let started = Instant::now();
        let now = Clock::system().now();
        for claim in self.0.iter().filter(|claim| claim.loss_at(now) == Some(LossReason::Released)) {
            while !claim.is_settled() && started.elapsed() < RELEASE_TIMEOUT {
                std::thread::sleep(RELEASE_POLL_INTERVAL);
            }
        }
    }
}

// It only reads atomic flags of its claims, so a guard is as unwind safe as what it wraps.
impl std::panic::UnwindSafe for ReleaseWait {}
impl std::panic::RefUnwindSafe for ReleaseWait {}

impl Validity {
    /// Blocks the thread for `time`, or until the lease is lost. Use it to pause blocking work, or in a
    /// thread that must react to the loss. Like [`std::thread::sleep`], it must not be used in async code.
    ///
    /// # Errors
    ///
    /// Returns the reason as soon as the lease is lost.
    pub fn sleep_blocking(&self, time: Duration) -> Result<(), LossReason> {
        let Ok(background) = runtime::background() else {
            std::thread::sleep(time);
            return self.check();
        };
        let _inside = background.enter();
        // The timer must be created inside the runtime.
        block_on(async { tokio::time::timeout(time, self.lost()).await }).map_or_else(|_| self.check(), Err)
    }
}
