//! [`Election`] and [`Leader`], for threads.

use tokio::sync::watch;

use super::cancellation::Cancellation;
use super::description::Description;
use super::guard::BlockingGuard;
use super::wait_for::wait_for;
use crate::locks::Guard;
use crate::words::{Error, ErrorKind, HeldBy, Result};

/// Description of an election, as [`crate::Election`].
pub type Election<G = crate::LockGuard> = Description<crate::Election<G>>;

/// Leads until it resigns, is dropped or is lost, as [`crate::Leader`].
pub type Leader<G = crate::LockGuard> = BlockingGuard<crate::Leader<G>>;

/// A leader with an [epoch](crate::Leader::epoch).
pub type FencedLeader = Leader<crate::FencedGuard>;

impl<G: Guard> Description<crate::Election<G>> {
    /// Waits until this caller is the leader, which shows `value` to everybody.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](super::Lock::acquire).
    pub fn campaign(&self, value: impl AsRef<[u8]>) -> Result<Leader<G>> {
        self.wait_for(self.inner().campaign(value)).map(BlockingGuard::new)
    }

    /// Runs `work` as the leader, whenever this caller is elected, until it ends once while it is
    /// the leader; then resigns, and returns its output. Work that ends after the leadership was
    /// lost is done again by the next one that this caller wins. Nothing stops the work: it
    /// [checks](crate::Validity::check) between its steps if it still leads.
    ///
    /// # Errors
    ///
    /// As [`crate::Election::lead`] and [`campaign`](Description::campaign).
    pub fn lead<W>(&self, value: impl AsRef<[u8]>, mut work: impl FnMut(&Leader<G>) -> W) -> Result<W> {
        let value = value.as_ref();
        loop {
            let leader = BlockingGuard::new(self.wait_for(self.inner().campaign_through_outages(value))?);
            if let Ok(output) = leader.while_held(|_| work(&leader)) {
                // The work is done: whether the store heard of it in time changes nothing.
                let _ = leader.resign();
                return Ok(output);
            }
        }
    }

    /// The leader now, with the value that it shows; `None` if there is none.
    ///
    /// # Errors
    ///
    /// As [`Locks::inspect`](super::Locks::inspect).
    pub fn leader(&self) -> Result<Option<HeldBy>> {
        wait_for(self.inner().leader())
    }

    /// Observes who leads, as [`crate::Election::observe`]: the leader now, and then each change.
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

impl<G: Guard> Leader<G> {
    /// Replaces the value that it shows.
    ///
    /// # Errors
    ///
    /// As [`crate::Leader::proclaim`].
    pub fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<()> {
        wait_for((**self).proclaim(value))
    }

    /// Ends its leadership, so that the next one leads at once.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::release`](super::LockGuard::release).
    pub fn resign(self) -> Result<()> {
        self.release()
    }
}

/// The leaders of an election, one after the other; `None` stands for a time without one. Its `next`
/// waits for the next change, and the iterator ends when it is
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
