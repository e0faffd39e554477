//! [`Departure`]: keeps a waiter that has given up from holding up the name.
//!
//! Its ticket is removed from the queue record, but that write races with those of all other waiters that come and go.
//! Until it has succeeded, the release therefore also tries to list the ticket as spent in the holders' record.
//!
//! This matters under overload. If the queue is longer than its waiters' time limits allow, each reaches the front just as
//! it gives up, and the name stays free behind tickets that are being withdrawn. A withdrawal therefore goes before other
//! writes of the queue. In return, a newcomer's ticket can lose to one withdrawal after another, and its caller can exceed
//! its wait limit by up to `response_timeout`.
//!
//! These tests print the rate under overload and the cost of a grant, in simulated time:
//!
//! ```text
//! cargo test -p lock-cas --test integration -- --nocapture overload grant_transfers
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::Claim;
use lock_core::kit::locked;

use super::claim::ClaimState;
use super::draft::Draft;
use super::queue::MAX_TICKETS;
use super::records::Records;
use super::slot::Access;
use super::wait::MIN_PAUSE;
use crate::backend::Backend;
use crate::layout::record::{Entry, Kind, millis};

/// Only a grant shortens the list of spent tickets, so departures add to it up to this length.
const MAX_SPENT_TICKETS: usize = 2 * MAX_TICKETS;

pub(super) struct Departure {
    ticket: u64,
    /// The tickets before it, as this handle last saw them.
    ahead: Vec<u64>,
    /// The last token when the waiter arrived.
    first_counter: u64,
    is_removed: AtomicBool,
}

impl Departure {
    /// Tells this handle's other waiters that the claim leaves. Returns `None` unless it is waiting with a ticket.
    pub(super) fn begin<B: Backend>(records: &Records<B>, claim: &Claim) -> Option<Departure> {
        let first_counter = locked(&ClaimState::<B::Version>::of(claim).waiter).first_counter?;
        let slot = records.slot(claim.name(), claim.share().space());
        let queue = slot.latest_queue()?;
        let waiting = &queue.record.waiting;
        let position = waiting.find(claim.holder())?;
        let ticket = waiting.tickets[position].id;
        slot.note_withdrawal(ticket);
        let ahead = waiting.tickets[..position].iter().map(|ticket| ticket.id).collect();
        Some(Departure { ticket, ahead, first_counter, is_removed: AtomicBool::new(false) })
    }

    /// Notes that the queue record no longer has the ticket.
    pub(super) fn note_removal(&self) {
        self.is_removed.store(true, Ordering::Relaxed);
    }

    /// Tries again, because a holder or a waiter ahead may have prevented the first attempt.
    pub(super) async fn retry<B: Backend>(self: &Arc<Self>, records: &Arc<Records<B>>, claim: &Claim) {
        let started = records.clock.now();
        loop {
            // The pauses grow, because a removal that takes long may mean an overloaded server.
            let waited = records.clock.now().since(started);
            let pause = records.client.latency().max(MIN_PAUSE).max(waited / 3);
            records.clock.sleep_until(records.clock.now().after(pause)).await;
            let departure = self.clone();
            let step = move |draft: &mut Draft<'_>, _: &Claim| {
                departure.apply(draft);
                let is_listed = draft.record.spent_tickets.contains(&departure.ticket);
                Ok(is_listed || departure.is_behind_long_hold(draft))
            };
            // The removal reports any error.
            let Ok(committed) = records.run_for(claim, Access::Fresh, step).await else { return };
            if committed.value {
                return;
            }
        }
    }

    /// Returns true if every ticket before this one is spent.
    pub(super) fn is_first(&self, draft: &Draft<'_>) -> bool {
        self.ahead.iter().all(|id| draft.record.spent_tickets.contains(id))
    }

    /// Behind a holder that has outlasted the whole wait, the removal is in no hurry.
    fn is_behind_long_hold(&self, draft: &Draft<'_>) -> bool {
        let is_held = draft.holders().next().is_some();
        is_held && draft.record.counter == self.first_counter
    }

    /// Lists the ticket as spent in a draft of the holders' record, if it may soon be in somebody's way.
    pub(super) fn apply(&self, draft: &mut Draft<'_>) {
        if self.is_removed.load(Ordering::Relaxed) || draft.record.spent_tickets.len() >= MAX_SPENT_TICKETS {
            return;
        }
        if self.is_behind_long_hold(draft) {
            return;
        }
        // An exclusive holder releases without reading, so another write would delay the handover by two round trips.
        if draft.holders().any(|entry| entry.share.is_exclusive()) {
            return;
        }
        // A lease comes before the rate.
        if draft.holders().any(|entry| may_be_renewing(draft, entry)) {
            return;
        }
        draft.record.note_spent(self.ticket);
        draft.is_urgent = true;
    }
}

fn may_be_renewing(draft: &Draft<'_>, entry: &Entry) -> bool {
    match entry.kind {
        Kind::Lease => millis(draft.times.remaining(&entry.term)) <= entry.term.ttl_ms / 3 * 2,
        Kind::Rival => true,
        Kind::Vacant | Kind::Mark => false,
    }
}
