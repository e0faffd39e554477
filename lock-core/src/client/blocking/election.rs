//! The blocking [`Election`] and [`Leader`].

use std::fmt::Display;

use tokio::sync::watch;

use super::cancellation::Cancellation;
use super::description::Description;
use super::guard::BlockingGuard;
use super::wait_for::wait_for;
use crate::client::engine::ReleaseWait;
use crate::client::locks::election::{log_failed_work, output_unless_lost};
use crate::client::locks::guard::sealed::Held as _;
use crate::client::locks::leases::HasLeases as _;
use crate::client::locks::level::Levels;
use crate::client::locks::{AwaitTheWorkInsideTheClosure, Guard};
use crate::types::{Error, ErrorKind, HeldBy, Result};

/// The blocking version of [`crate::Election`].
pub type Election<G = crate::LockGuard> = Description<crate::Election<G>>;

/// The blocking version of [`crate::Leader`].
pub type Leader<G = crate::LockGuard> = BlockingGuard<crate::Leader<G>>;

/// A leader with an [epoch](crate::Leader::epoch).
pub type FencedLeader = Leader<crate::FencedGuard>;

/// # Leading
impl<G: Guard> Description<crate::Election<G>> {
    /// Runs `work` on this thread each time this caller is elected, like [`crate::Election::repeat`]. Returns `Ok` once
    /// the election is [cancelled](Description::cancelled_by) or the handle is closed or shut down, after any term in
    /// progress. As with [`lead`](Description::lead), the work is not interrupted.
    ///
    /// # Errors
    ///
    /// As [`crate::Election::repeat`] and [`campaign`](Description::campaign).
    pub fn repeat<E: Display>(
        &self,
        value: impl AsRef<[u8]>,
        mut work: impl FnMut(&Leader<G>) -> Result<(), E>,
    ) -> Result<()> {
        loop {
            let led = self.lead(&value, |leader| log_failed_work(leader.lease().claim().name(), work(leader)));
            match self.wait_for(self.inner().pause_after(led)) {
                Ok(()) => {}
                Err(error) if error.is_shutdown() || error.kind() == ErrorKind::Cancelled => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Runs `work` each time this caller is elected. When `work` completes while the caller is still the
    /// leader, resigns and returns its output. If leadership was lost first, `work` runs again after the
    /// next election win. The work is not interrupted: it should [check](crate::Validity::check) its lease
    /// between steps, and return once the handle [is shutting down](super::Locks::is_shutting_down).
    ///
    /// # Errors
    ///
    /// As [`crate::Election::lead`] and [`campaign`](Description::campaign).
    pub fn lead<W, M>(&self, value: impl AsRef<[u8]>, mut work: impl FnMut(&Leader<G>) -> W) -> Result<W>
    where
        W: AwaitTheWorkInsideTheClosure<M>,
    {
        let value = value.as_ref();
        loop {
            let leader = BlockingGuard::new(self.wait_for(self.inner().campaign_through_outages(value))?);
            let term = leader.while_held(|_| Levels::outermost(&[leader.lease()]).enter(|| work(&leader)));
            if let Ok(output) = term {
                let resigned = wait_for(leader.into_async().leases().release(ReleaseWait::FirstAttempt));
                return output_unless_lost(output, resigned);
            }
        }
    }
}

/// # Finding the leader
impl<G: Guard> Description<crate::Election<G>> {
    /// Returns the current leader and its value, or `None` if there is no leader.
    ///
    /// # Errors
    ///
    /// As [`Locks::inspect`](super::Locks::inspect).
    pub fn leader(&self) -> Result<Option<HeldBy>> {
        wait_for(self.inner().leader())
    }

    /// Returns the current leader and then each change, like [`crate::Election::observe`].
    ///
    /// # Errors
    ///
    /// As [`Locks::inspect`](super::Locks::inspect).
    pub fn observe(&self) -> Result<Leaders> {
        let mut seen = wait_for(self.inner().observe())?;
        seen.mark_changed();
        Ok(Leaders { seen, cancellation: self.cancellation() })
    }
}

/// # Acquiring a guard
impl<G: Guard> Description<crate::Election<G>> {
    /// Waits until this caller is elected, and publishes `value` as the leader's value.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](super::Lock::acquire).
    pub fn campaign(&self, value: impl AsRef<[u8]>) -> Result<Leader<G>> {
        self.wait_for(self.inner().campaign(value)).map(BlockingGuard::new)
    }

    /// Like [`campaign`](Description::campaign), but returns `None` without waiting if there is a leader.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](super::Lock::try_acquire).
    pub fn try_campaign(&self, value: impl AsRef<[u8]>) -> Result<Option<Leader<G>>> {
        Ok(self.wait_for(self.inner().try_campaign(value))?.map(BlockingGuard::new))
    }
}

impl<G: Guard> Leader<G> {
    /// Replaces the leader's published value.
    ///
    /// # Errors
    ///
    /// As [`crate::Leader::proclaim`].
    pub fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<()> {
        wait_for((**self).proclaim(value))
    }

    /// Gives up leadership, so that the next candidate can be elected immediately.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::release`](super::LockGuard::release).
    pub fn resign(self) -> Result<()> {
        self.release()
    }
}

/// An iterator over the successive leaders of an election, yielding `None` while there is no leader. `next`
/// blocks until the next change, and the iterator ends when it is
/// [cancelled](super::Description::cancelled_by).
#[derive(Debug)]
pub struct Leaders {
    seen: watch::Receiver<Option<HeldBy>>,
    cancellation: Cancellation,
}

impl Iterator for Leaders {
    type Item = Option<HeldBy>;

    fn next(&mut self) -> Option<Option<HeldBy>> {
        let ended = |_| Error::refused(ErrorKind::Closed, "stopped observing the election");
        let changed = async { self.seen.changed().await.map_err(ended) };
        wait_for(self.cancellation.end(changed)).ok()?;
        Some(self.seen.borrow_and_update().clone())
    }
}
