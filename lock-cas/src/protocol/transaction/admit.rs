//! Moves pending steps into a transaction.
//!
//! A step must not see a record that is older than its call. So only the steps that were pending before a read was sent
//! may join after it. They join between rounds, so that a holder never waits for all the rounds of a waiter.

use lock_core::Error;
use lock_core::kit::locked;

use super::{MAX_STEPS, Transaction};
use crate::backend::Backend;

/// The pending steps that a read is recent enough for.
pub(super) struct Joiners {
    /// The number of steps that were pending before the read.
    pub(super) count: usize,
    /// The failure of the read of the queue.
    pub(super) queue_error: Option<Error>,
}

impl<B: Backend> Transaction<'_, B> {
    pub(super) fn pending_count(&self) -> usize {
        locked(&self.link.lane().pending).len()
    }

    /// Adds the joiners to the transaction. If the queue could not be read, the steps that need it fail.
    pub(super) fn admit(&mut self, joiners: Joiners) {
        self.take_pending(joiners.count);
        let Some(error) = joiners.queue_error else { return };
        // Renewals and releases do not depend on the queue.
        let error = self.failure(error);
        for step in self.steps.extract_if(.., |step| step.access().reads_queue()) {
            step.finish(Err(error.clone()));
        }
    }

    /// Moves up to `limit` of the oldest pending steps into the transaction, and drops those without a caller.
    pub(super) fn take_pending(&mut self, limit: usize) {
        let mut pending = locked(&self.link.lane().pending);
        let room = MAX_STEPS - self.steps.len();
        let count = pending.len().min(limit).min(room);
        self.steps.extend(pending.drain(..count));
        self.steps.retain(|step| !step.is_abandoned());
    }
}
