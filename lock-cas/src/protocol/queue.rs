//! The queue of tickets. It only orders claims: exclusion never depends on it.
//!
//! A ticket has no heartbeat. It gets a term only while it may block another claim:
//!
//! - **Its turn has come.** The waiter must take the lock before the term ends.
//! - **It is first, and keeps out claims that the holders would admit.** The waiter renews the term.
//! - **A roll call.** A ticket has lapsed, so other waiters may be dead too. Each must remove its term.
//!
//! A live waiter whose ticket was removed restores it at its old position.

use std::time::Duration;

use lock_core::{Claim, Contention, HeldBy, Holder, LockName};

use super::draft::{Draft, MAX_ENTRY_BYTES, bytes_with};
use crate::layout::record::{Evicted, Kind, Term, Ticket, millis};

const MAX_TICKETS: usize = 128;
/// Far longer than any waiter's pause.
const EVICTION_TTL: Duration = Duration::from_secs(60);
const MAX_FRONT_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Allows for the calls of a live waiter, before the server's clock alone declares a queue abandoned.
const ABANDONMENT_MARGIN: Duration = Duration::from_secs(2);

/// The longest pause between the polls of a waiter with this many tickets before it.
pub(crate) fn max_pause(position: usize) -> Duration {
    (MAX_FRONT_PAUSE + Duration::from_millis(100) * position.min(MAX_TICKETS) as u32).min(MAX_PAUSE)
}

/// How long the waiter at this position has to notice a term and answer it.
fn answer_time(name: &LockName, position: usize) -> Duration {
    Contention::entry_ttl(name) + (max_pause(position) - MAX_FRONT_PAUSE)
}

/// Returns true if a claim with this limit fits beside the holders and the first `ahead` tickets.
pub(crate) fn admits(draft: &Draft<'_>, limit: u32, ahead: usize) -> bool {
    let tickets = draft.record.queue.tickets[..ahead].iter().map(|ticket| ticket.share);
    let shares = draft.holders().map(|entry| entry.share).chain(tickets);
    let is_marked = draft.record.entries.iter().any(|entry| entry.kind == Kind::Mark && entry.share.limit() < limit);
    fits(limit, shares.map(|share| share.limit())) && !is_marked
}

/// Returns true if a claim with this limit fits beside claims with these limits.
pub(crate) fn fits(limit: u32, others: impl Iterator<Item = u32>) -> bool {
    let (count, smallest) = others.fold((0, limit), |(count, smallest), other| (count + 1, smallest.min(other)));
    count < smallest
}

/// The tickets whose turn has come.
pub(crate) fn turns<'a>(draft: &'a Draft<'_>) -> &'a [Ticket] {
    let tickets = &draft.record.queue.tickets;
    &tickets[..(0..tickets.len()).take_while(|at| admits(draft, tickets[*at].share.limit(), *at)).count()]
}

pub(crate) fn find(draft: &Draft<'_>, holder: Holder) -> Option<usize> {
    draft.record.queue.tickets.iter().position(|ticket| ticket.holder == holder)
}

/// The sort key of a ticket at the end of the queue.
pub(crate) fn next_since(draft: &Draft<'_>) -> u64 {
    let after_last = draft.record.queue.tickets.last().map_or(0, |last| last.since.saturating_add(1));
    after_last.max(draft.times.date.unwrap_or(0))
}

/// The position that a new ticket with this sort key gets.
pub(crate) fn position_of(draft: &Draft<'_>, since: u64) -> usize {
    draft.record.queue.tickets.partition_point(|ticket| ticket.since <= since)
}

/// Gives the claim a ticket if there is room, or shows that the owner of its ticket is alive.
pub(crate) fn enter(draft: &mut Draft<'_>, claim: &Claim, since: u64) {
    if let Some(at) = find(draft, claim.holder()) {
        let ticket = &mut draft.record.queue.tickets[at];
        let is_due = |term: Term| millis(draft.times.remaining(&term)) < term.ttl_ms / 4 * 3;
        if ticket.is_called || ticket.term.is_some_and(is_due) {
            (ticket.term, ticket.is_called) = (None, false);
        }
    } else {
        let (holder, info, share, ttl_ms) = (claim.holder(), claim.info().clone(), claim.share(), millis(claim.ttl()));
        let (at, ticket) =
            (position_of(draft, since), Ticket { holder, info, share, since, ttl_ms, term: None, is_called: false });
        draft.record.queue.tickets.insert(at, ticket);
    }
    settle(draft);
}

pub(crate) fn leave(draft: &mut Draft<'_>, holder: Holder) {
    draft.record.queue.tickets.retain(|ticket| ticket.holder != holder);
    draft.record.queue.evicted.retain(|evicted| evicted.holder != holder);
}

/// Removes the holder's ticket, and returns its description.
pub(crate) fn evict(draft: &mut Draft<'_>, holder: Holder) -> Option<HeldBy> {
    let at = find(draft, holder)?;
    let (described, term) = (describe(draft, at), draft.times.term(EVICTION_TTL));
    let queue = &mut draft.record.queue;
    queue.evicted.truncate(MAX_TICKETS - 1);
    queue.evicted.insert(0, Evicted { holder, since: queue.tickets.remove(at).since, term });
    Some(described)
}

pub(crate) fn is_evicted(draft: &Draft<'_>, holder: Holder, since: u64) -> bool {
    draft.record.queue.evicted.iter().any(|evicted| (evicted.holder, evicted.since) == (holder, since))
}

pub(crate) fn describe(draft: &Draft<'_>, position: usize) -> HeldBy {
    let ticket = &draft.record.queue.tickets[position];
    let mut by = HeldBy::holder(ticket.holder);
    (by.info, by.share, by.waiting) = (Some(ticket.info.clone()), ticket.share, true);
    by.held_for = draft.times.date.map(|now| Duration::from_millis(now.saturating_sub(ticket.since)));
    by.ahead = Some((draft.holders().count() + position) as u32);
    by
}

/// Returns the time until the first of the tickets before this position can be passed, if one has a term.
pub(crate) fn until_lapse(draft: &Draft<'_>, position: usize) -> Option<Duration> {
    let tickets = &draft.record.queue.tickets[..position.min(draft.record.queue.tickets.len())];
    // Waiting for the end of a roll call saves a read and a write for each dead waiter.
    let called = tickets.iter().take_while(|ticket| ticket.is_called).count();
    tickets.iter().take(called.max(1)).filter_map(|ticket| Some(draft.times.until_proof(&ticket.term?))).max()
}

/// Drops the entries and tickets that have ended, and updates the terms of the other tickets.
pub(super) fn expire(draft: &mut Draft<'_>) {
    let (times, record) = (&draft.times, &mut draft.record);
    let has_ended = |term: &Term| times.until_proof(term).is_zero();
    let ends = record.terms().filter(|term| has_ended(term)).filter_map(|term| term.ends_at);
    let last_event = ends.chain(record.written_at).max();
    let stored = record.queue.tickets.clone();
    let has_lapsed = |ticket: &Ticket| ticket.term.as_ref().is_some_and(has_ended);
    record.entries.retain(|entry| !has_ended(&entry.term));
    record.queue.evicted.retain(|evicted| !has_ended(&evicted.term));
    record.queue.tickets.retain(|ticket| !has_lapsed(ticket));
    if stored.iter().any(|ticket| has_lapsed(ticket) && !ticket.is_called) {
        for (at, ticket) in record.queue.tickets.iter_mut().enumerate().filter(|(_, ticket)| ticket.term.is_none()) {
            (ticket.term, ticket.is_called) = (Some(times.term(answer_time(&record.name, at))), true);
        }
    }
    // Any live waiter would have written by now. This serves a process that tries once, long after they all died.
    let clock_error = times.config.clock_resolution + times.config.clock_skew;
    let limit = millis(answer_time(&record.name, MAX_TICKETS) + clock_error + ABANDONMENT_MARGIN);
    let is_quiet = times.date.zip(last_event).is_some_and(|(now, last)| now.saturating_sub(last) > limit);
    if is_quiet && !turns(draft).is_empty() {
        draft.record.queue.tickets.clear();
    }
    settle(draft);
    draft.is_queue_stale = draft.record.queue.tickets != stored;
}

/// Truncates the queue to its size limits, and gives a term to exactly the tickets that may block another claim.
pub(super) fn settle(draft: &mut Draft<'_>) {
    let mut bytes = draft.entry_bytes();
    let has_room = |ticket: &&Ticket| {
        bytes += bytes_with(&ticket.info);
        bytes <= MAX_ENTRY_BYTES
    };
    let room = draft.record.queue.tickets.iter().take(MAX_TICKETS).take_while(has_room).count();
    draft.record.queue.tickets.truncate(room);
    let (turns, holders_have_room) = (turns(draft).len(), fits(u32::MAX, draft.holders().map(|by| by.share.limit())));
    for (at, ticket) in draft.record.queue.tickets.iter_mut().enumerate().filter(|(_, ticket)| !ticket.is_called) {
        let answer_time = answer_time(&draft.record.name, at);
        let ttl = match at {
            _ if at < turns => Some(answer_time),
            0 if holders_have_room => Some(answer_time.max(Duration::from_millis(ticket.ttl_ms))),
            _ => None,
        };
        if ticket.term.map(|term| term.ttl_ms) != ttl.map(millis) {
            ticket.term = ttl.map(|ttl| draft.times.term(ttl));
        }
    }
}
