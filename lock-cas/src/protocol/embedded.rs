//! Keeps one order with waiters that do not use the queue record.
//!
//! Version 0.1.1 queues inside the holders' record, and so does a process without access to the queue record. Both
//! queues have the same sort key, and two rules join them:
//!
//! - A waiter leaves room for the embedded tickets that are older than its own.
//! - A waiter embeds a *copy* of its ticket when it finds another waiter's original there, or when a grant has passed
//!   the queue. A copy causes no further copies, so the embedded queue empties when those processes are gone.
//!
//! A try ignores embedded tickets, because it cannot wait to find out whether their waiters are alive.

use std::time::Duration;

use lock_core::{Claim, Contention, HeldBy, Holder};

use super::draft::{Draft, MAX_ENTRY_BYTES, bytes_with};
use super::queue::{MAX_TICKETS, answer_time, fits};
use crate::layout::embedded::EmbeddedTicket;
use crate::layout::record::millis;

/// The embedded tickets that a waiter with this sort key must leave room for, besides those in the queue record.
pub(super) fn ahead<'a>(draft: &'a Draft<'_>, since: Option<u64>) -> impl Iterator<Item = &'a EmbeddedTicket> {
    draft.record.embedded_queue.tickets.iter().filter(move |ticket| {
        // The two queues may order equal keys differently, so waiting for an equal key could deadlock.
        let is_older = since.is_some_and(|since| ticket.since < since);
        let is_counted = ticket.is_copy() && draft.queue.is_available;
        is_older && !is_counted
    })
}

/// Returns true if a claim fits beside the holders and the earlier tickets of both queues.
pub(super) fn admits(draft: &Draft<'_>, limit: u32, position: usize, since: Option<u64>) -> bool {
    let held = draft.holders().map(|entry| entry.share.limit());
    let queued = draft.queue.live.tickets[..position].iter().map(|ticket| ticket.share.limit());
    let embedded = ahead(draft, since).map(|ticket| ticket.share.limit());
    draft.queue.admits(&draft.record, limit, position) && fits(limit, held.chain(queued).chain(embedded))
}

/// Describes the strictest embedded ticket ahead.
pub(super) fn obstacle(draft: &Draft<'_>, since: Option<u64>) -> Option<HeldBy> {
    let ticket = ahead(draft, since).min_by_key(|ticket| ticket.share.limit())?;
    let mut by = HeldBy::holder(ticket.holder);
    by.info = Some(ticket.info.clone());
    by.share = ticket.share;
    by.waiting = true;
    Some(by)
}

/// Embeds a refused waiter's ticket if that is needed, or shows that the waiter is alive.
pub(super) fn enter(draft: &mut Draft<'_>, claim: &Claim, since: u64, is_passed: bool) {
    let tickets = &mut draft.record.embedded_queue.tickets;
    if let Some(own) = tickets.iter_mut().find(|ticket| ticket.holder == claim.holder()) {
        // A blocked waiter starts another term at once, so an immediate answer would make both write in a loop.
        let is_due = own.term.is_some_and(|term| millis(draft.times.remaining(&term)) <= term.ttl_ms / 4 * 3);
        if own.is_called || is_due {
            own.term = None;
            own.is_called = false;
        }
        return;
    }

    let is_copy = draft.queue.is_available;
    let has_originals = tickets.iter().any(|ticket| !ticket.is_copy());
    if is_copy && !has_originals && !is_passed {
        return;
    }
    let own = EmbeddedTicket {
        holder: claim.holder(),
        info: claim.info().clone(),
        share: claim.share(),
        since,
        ttl_ms: if is_copy { 0 } else { millis(claim.ttl()) },
        term: None,
        is_called: false,
    };
    let position = tickets.partition_point(|ticket| ticket.since <= since);
    tickets.insert(position, own);
    truncate(draft);
}

/// Starts the term of the first embedded ticket. Its length is that of version 0.1.1, which would replace any other.
pub(super) fn call_first(draft: &mut Draft<'_>) {
    let Some(first) = draft.record.embedded_queue.tickets.first() else { return };
    let mut ttl = answer_time(&draft.record.name, 0, 0);
    let has_turn = draft.queue.admits(&draft.record, first.share.limit(), 0);
    if !has_turn {
        ttl = ttl.max(Duration::from_millis(first.ttl_ms));
    }
    let is_running = first.term.is_some_and(|term| first.is_called || term.ttl_ms == millis(ttl));
    if !is_running {
        draft.record.embedded_queue.tickets[0].term = Some(draft.times.term(ttl));
    }
}

/// The longest pause of a waiter. While a term runs, the waiter must answer its own in time, or notice another's end.
pub(super) fn retry_after(draft: &Draft<'_>, holder: Holder) -> Duration {
    let mut earliest = Duration::MAX;
    for ticket in &draft.record.embedded_queue.tickets {
        let Some(term) = &ticket.term else { continue };
        let pause = if ticket.holder == holder { Contention::ENTRY_TTL / 4 } else { draft.times.until_proof(term) };
        earliest = earliest.min(pause);
    }
    earliest
}

/// Removes the ticket of a claim that was granted, and the copies of tickets that have ended.
pub(super) fn note_grant(draft: &mut Draft<'_>, holder: Holder) {
    let embedded = &mut draft.record.embedded_queue;
    embedded.remove(holder);
    if draft.queue.is_available {
        embedded.tickets.retain(|ticket| !ticket.is_copy() || draft.queue.live.find(ticket.holder).is_some());
    }
    truncate(draft);
}

/// Drops the last tickets if the entries leave no room for them.
pub(super) fn truncate(draft: &mut Draft<'_>) {
    let mut bytes = draft.entry_bytes();
    let tickets = &mut draft.record.embedded_queue.tickets;
    tickets.truncate(MAX_TICKETS);
    tickets.retain(|ticket| {
        bytes += bytes_with(&ticket.info);
        bytes <= MAX_ENTRY_BYTES
    });
}
