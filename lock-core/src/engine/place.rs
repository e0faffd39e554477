//! [`Place`]: a waiter's claim and its ticket, which it gives up together.

use std::sync::Arc;

use super::handover::Handover;
use super::pending::{Grant, Pending};
use super::shared::Engine;
use super::wait_queue::Ticket;
use crate::types::Moment;

/// A waiter's place in the store's queue and in that of its process.
///
/// If it is dropped before it is served, its claim passes to another waiter or is withdrawn. The last waiter has
/// nobody to pass a claim to, so nothing stays held or queued after it.
pub(super) struct Place<'e> {
    engine: &'e Arc<Engine>,
    pub(super) pending: Pending<'e>,
    /// `None` until the first refusal, unless the process already had waiters for the name.
    pub(super) ticket: Option<Ticket>,
}

impl<'e> Place<'e> {
    pub(super) fn new(engine: &'e Arc<Engine>, pending: Pending<'e>, ticket: Option<Ticket>) -> Place<'e> {
        Place { engine, pending, ticket }
    }

    /// Leaves the process's queue with a lease.
    pub(super) fn leave_served(&mut self, grant: &Grant, now: Moment) {
        debug_assert!(grant.claim.is(&self.pending.claim), "a waiter is granted only its current claim");
        let Some(ticket) = self.ticket.take() else { return };
        if let Some(unused) = ticket.leave_served(&grant.claim, &grant.session, now) {
            self.withdraw(unused);
        }
    }

    /// Withdraws a claim that no waiter continues, by dropping it as a `Pending`.
    fn withdraw(&self, unused: Handover) {
        drop(Pending::resume(self.engine, unused));
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket.take() else { return };
        let own = self.pending.hand_over();
        let unused = ticket.leave_unserved(own, self.engine.clock.now());
        // The withdrawals start after the queue is unlocked, because they run the store's code.
        for handover in unused {
            self.withdraw(handover);
        }
    }
}
