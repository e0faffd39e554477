//! Decides whether a transaction can start without a read, from the record as this handle last saw it.
//!
//! An outdated record is safe, because a write on its version fails. It wastes that write, so the record is used only
//! if it is probably current.

use std::time::Duration;

use super::{Base, Transaction};
use crate::backend::Backend;
use crate::protocol::slot::{Access, Part};
use crate::protocol::snapshot::Snapshot;

/// How long a reply's date is extrapolated with this machine's clock.
const MAX_CACHE_AGE: Duration = Duration::from_secs(60);

impl<B: Backend> Transaction<'_, B> {
    /// Returns a state of the record that saves the first read.
    pub(super) fn known_base(&mut self) -> Option<Base<B::Version>> {
        // Taken in every case, so that a transaction that fails leaves no outdated record behind.
        let last = self.memory.last.take();
        match self.link.part {
            Part::Holders => self.holders_base(last?),
            Part::Queue => self.queue_base(),
        }
    }

    fn holders_base(&self, last: Snapshot<B::Version>) -> Option<Base<B::Version>> {
        // If it has several holders, the others have probably changed the record since.
        let is_shared = last.record.entries.len() > 1;
        let are_for_holders = self.has_only(Access::is_for_holder);
        if is_shared || !are_for_holders || self.is_too_old(&last) {
            return None;
        }
        Some(Base { snapshot: last, is_cached: true })
    }

    fn queue_base(&self) -> Option<Base<B::Version>> {
        let queue = self.link.slot.latest_queue()?;
        if self.has_only(|access| matches!(access, Access::Enqueue | Access::Call)) {
            // These steps follow refused requests, which have just read the queue.
            return Some(Base { snapshot: Snapshot::clone(&queue), is_cached: false });
        }
        let must_read = self.steps.iter().any(|step| step.access() == Access::Dequeue);
        if must_read || self.is_too_old(&queue) {
            return None;
        }
        Some(Base { snapshot: Snapshot::clone(&queue), is_cached: true })
    }

    fn is_too_old(&self, snapshot: &Snapshot<B::Version>) -> bool {
        self.started.since(snapshot.sent) >= MAX_CACHE_AGE
    }
}
