//! Grants a claim, or queues it and reports the blocking holder or waiter.
//!
//! A request reads both records of the name. A grant then writes only the holders' record, and a refusal at most the
//! queue record.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::internal::evicted_waiter;
use lock_core::kit::locked;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, HeldBy, Lease, Result};

use super::claim::{Blocker, ClaimState, Plan, Seen, TicketState, Waiter};
use super::draft::{Draft, encode_value};
use super::records::Records;
use super::slot::Access;
use super::tickets::{self, Change, Changed};
use super::{queue, wait};
use crate::backend::Backend;
use crate::layout::queue::Ticket;
use crate::layout::record::{Entry, Kind, millis, random_id};

/// The longest time for which a waiter relies on a watch, whose connection may be dead.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long a waiter is held up by a ticket before it calls it, so that an ordinary handover needs no call.
const MIN_CALL_DELAY: Duration = Duration::from_millis(500);
/// A waiter that keeps answering is called less and less often, down to this interval.
const MAX_CALL_DELAY: Duration = Duration::from_secs(4);

enum Outcome {
    Granted {
        lease: Lease,
        spent_ticket: Option<u64>,
    },
    Refused(Box<Refusal>),
    /// The record is congested, so the claim has changed nothing and backs off for `retry_after`.
    Yielded(Box<Contention>),
}

struct Refusal {
    held: Contention,
    holder_count: usize,
    /// The number of tickets before the claim.
    position: usize,
    change: Change,
}

pub(crate) async fn request<B: Backend>(records: &Arc<Records<B>>, claim: &Claim) -> Result<Attempt> {
    let round_trip = records.client.latency();
    let step = move |draft: &mut Draft<'_>, claim: &Claim| step::<B>(draft, claim, round_trip);
    let (outcome, seen) = records.run_for(claim, Access::Request, step).await?;
    let state = ClaimState::<B::Version>::of(claim);
    let (mut held, plan) = match outcome {
        Outcome::Granted { lease, spent_ticket } => {
            let mut waiter = locked(&state.waiter);
            let ticket = match spent_ticket {
                Some(id) => TicketState::Spent(id),
                None => waiter.ticket,
            };
            *waiter = Waiter::new(ticket);
            *locked(&state.keep_alive) = records.client.keep_alive(claim);
            return Ok(Attempt::Granted(lease));
        }
        Outcome::Refused(refusal) => update_queue(records, claim, *refusal, seen).await,
        Outcome::Yielded(held) => {
            let pause = held.retry_after;
            (*held, Plan::Yield(pause))
        }
    };
    locked(&state.waiter).plan = Some(plan);
    held.has_leased_entry = claim.queues();
    Ok(Attempt::Held(held))
}

/// Writes the queue record if the refusal needs it, and decides how the claim waits.
///
/// The refusal stands even if that write fails. The claim then waits without a ticket, and its next request tries again.
async fn update_queue<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    refusal: Refusal,
    seen: Seen<B::Version>,
) -> (Contention, Plan<B::Version>) {
    let Refusal { mut held, holder_count, mut position, change } = refusal;
    let mut versions = seen.versions;
    let waiter = &ClaimState::<B::Version>::of(claim).waiter;
    if change.is_needed() && records.may_use_queue(claim) {
        let writes_ticket = change.own.is_some();
        let affects_others = change.affects_others();
        let ticket_before = locked(waiter).ticket;
        if writes_ticket {
            locked(waiter).ticket = TicketState::InDoubt;
        }
        match tickets::change(records, claim, change, seen.quiet_for).await {
            Ok((changed, queue_seen)) => {
                if writes_ticket {
                    locked(waiter).ticket = TicketState::Queued;
                }
                let stored_position = match changed {
                    Changed::Done { position: stored } => stored.unwrap_or(position),
                    Changed::Yielded(pause) => {
                        held.retry_after = pause;
                        return (held, Plan::Yield(pause));
                    }
                };
                // Only a new read starts the observation of a call, or shows whether the claim's turn has come.
                if affects_others || stored_position < position {
                    held.retry_after = held.retry_after.min(records.config.poll_interval.after(Duration::ZERO) / 5);
                }
                position = stored_position;
                versions.queue = queue_seen.versions.queue;
            }
            Err(error) => {
                if !error.may_have_taken_effect() {
                    locked(waiter).ticket = ticket_before;
                }
                tracing::debug!(name = %claim.name(), %error, "cannot update the queue");
                held.retry_after = held.retry_after.min(queue::max_pause(0));
            }
        }
    }
    if claim.queues() {
        held.by.ahead = Some((holder_count + position) as u32);
    }
    let plan = wait::plan(&records.config, &mut locked(waiter).poll, position, versions);
    (held, plan)
}

fn step<B: Backend>(draft: &mut Draft<'_>, claim: &Claim, round_trip: Duration) -> Result<Outcome> {
    let state = ClaimState::<B::Version>::of(claim);
    if state.is_withdrawn.load(Ordering::Acquire) {
        claim.retire();
        return Err(Error::refused(
            ErrorKind::Unavailable,
            format!("the request for \"{}\" was withdrawn", claim.name()),
        ));
    }
    let holder = claim.holder();
    let limit = claim.share().limit();
    let term = draft.times.term(claim.ttl());
    if let Some(own) = draft.lease_of(holder).filter(|own| limit > 1 || own.share.is_exclusive()) {
        own.term = term;
        let token = own.token;
        return Ok(Outcome::Granted { lease: draft.lease(claim, token), spent_ticket: None });
    }

    let mut waiter = locked(&state.waiter);
    let ticket = draft.queue.live.find(holder);
    let mut position = ticket.unwrap_or(draft.queue.live.tickets.len());
    if claim.queues() {
        let since = match ticket {
            Some(at) => draft.queue.live.tickets[at].since,
            None => waiter.since.unwrap_or_else(|| draft.queue.next_since(&draft.times)),
        };
        waiter.since = Some(since);
        if draft.queue.live.is_evicted(holder, since) {
            return Err(evicted_waiter(claim.name()));
        }
        if ticket.is_none() {
            position = draft.queue.live.position_of(since);
        } else if waiter.ticket != TicketState::InDoubt {
            // An earlier claim of the same holder may have written it.
            waiter.ticket = TicketState::Queued;
        }
    }

    if !draft.queue.admits(&draft.record, limit, position) {
        let refusal = refuse(draft, claim, &mut waiter, position, round_trip);
        return Ok(Outcome::Refused(Box::new(refusal)));
    }
    if let Some(pause) = draft.yield_for
        && claim.queues()
        && ticket != Some(0)
    {
        let held = Contention::new(obstacle(draft, limit, position), pause);
        return Ok(Outcome::Yielded(Box::new(held)));
    }
    state.may_be_granted.store(true, Ordering::Release);
    grant(draft, claim, ticket)
}

/// Adds the claim's lease, and spends its ticket at this position. On an error, the draft is unchanged.
fn grant(draft: &mut Draft<'_>, claim: &Claim, ticket: Option<usize>) -> Result<Outcome> {
    let value = claim.value().map(|value| encode_value(&value));
    draft.check_room(value.as_deref())?;
    let token = Some(draft.next_token()?);
    debug_assert!(
        queue::fits(claim.share().limit(), draft.holders().map(|entry| entry.share.limit())),
        "a grant exceeds a limit"
    );
    debug_assert!(draft.holders().all(|entry| entry.token < token), "a grant's token is not the greatest");
    debug_assert!(
        ticket.is_none_or(|at| draft.queue.live.tickets[at].holder == claim.holder()),
        "a grant spends another waiter's ticket"
    );
    let spent_ticket = ticket.map(|at| draft.queue.live.tickets[at].id);
    draft.queue.spend(&mut draft.record, ticket);
    draft.record.embedded_queue = None;
    draft.record.entries.push(Entry { token, value, ..draft.new_lease(claim) });
    draft.is_urgent |= ticket == Some(0);
    Ok(Outcome::Granted { lease: draft.lease(claim, token), spent_ticket })
}

fn refuse<V>(
    draft: &mut Draft<'_>,
    claim: &Claim,
    waiter: &mut Waiter<V>,
    position: usize,
    round_trip: Duration,
) -> Refusal {
    let by = obstacle(draft, claim.share().limit(), position);
    let own = waiter.since.and_then(|since| ticket_to_write(draft, claim, since, round_trip));
    let mut change =
        Change { own, calls: Vec::new(), lapsed: draft.queue.lapsed.clone(), spent: draft.queue.spent.clone() };
    let mut retry_after = retry_after(draft, claim, position);

    let blockers = blockers(draft, claim, position);
    let uncalled: Vec<u64> = blockers.iter().filter(|ticket| ticket.call.is_none()).map(|ticket| ticket.id).collect();
    let until_call = until_call(draft, waiter, blockers.first());
    // A try has no later chance, and a call is free for a claim that writes its ticket anyway.
    if !claim.queues() || change.own.is_some() || until_call.is_zero() {
        change.calls = uncalled;
    } else if !uncalled.is_empty() {
        retry_after = retry_after.min(until_call);
    }
    Refusal { held: Contention::new(by, retry_after), holder_count: draft.holders().count(), position, change }
}

/// Returns the claim's ticket if it has been called, or if it is missing and the queue has room.
fn ticket_to_write(draft: &mut Draft<'_>, claim: &Claim, since: u64, round_trip: Duration) -> Option<Ticket> {
    let queue = &mut draft.queue.live;
    let ticket = Ticket {
        id: random_id(),
        holder: claim.holder(),
        info: claim.info().clone(),
        share: claim.share(),
        since,
        round_trip_ms: millis(round_trip),
        call: None,
        is_roll_call: false,
    };
    let is_needed = match queue.find(claim.holder()) {
        Some(at) => queue.tickets[at].call.is_some(),
        None => {
            // Later steps of this transaction then queue behind it.
            tickets::insert(queue, ticket.clone());
            queue.find(claim.holder()).is_some()
        }
    };
    is_needed.then_some(ticket)
}

/// The tickets before this position that would block the claim for nothing if their waiters were dead.
fn blockers<'a>(draft: &'a Draft<'_>, claim: &Claim, position: usize) -> &'a [Ticket] {
    let turns = draft.queue.turns(&draft.record).len();
    let is_blocked_only_by_tickets = draft.queue.admits(&draft.record, claim.share().limit(), 0);
    let count = if is_blocked_only_by_tickets { turns.max(1) } else { turns };
    &draft.queue.live.tickets[..count.min(position)]
}

/// Notes the first blocking ticket, and returns the time until the waiter should call it.
fn until_call<V>(draft: &Draft<'_>, waiter: &mut Waiter<V>, first: Option<&Ticket>) -> Duration {
    let Some(ticket) = first else {
        waiter.blocker = None;
        return MAX_CALL_DELAY;
    };
    let now = draft.times.as_of;
    let has_turn = draft.queue.admits(&draft.record, ticket.share.limit(), 0);
    let mut blocker = match waiter.blocker {
        Some(known) if known.ticket == ticket.id && known.has_turn == has_turn => known,
        _ => Blocker { ticket: ticket.id, has_turn, since: now, next_call: now.after(MIN_CALL_DELAY) },
    };
    if ticket.call.is_some() {
        blocker.next_call = now.after(now.since(blocker.since).clamp(MIN_CALL_DELAY, MAX_CALL_DELAY));
    }
    waiter.blocker = Some(blocker);
    blocker.next_call.since(now)
}

/// Describes a holder if the holders alone keep the claim out, and otherwise a waiter.
fn obstacle(draft: &Draft<'_>, limit: u32, position: usize) -> HeldBy {
    let is_held = !queue::fits(limit, draft.holders().map(|entry| entry.share.limit()));
    let is_blocking = |entry: &&Entry| match entry.kind {
        Kind::Mark => !is_held && entry.share.limit() < limit,
        _ => is_held,
    };
    if let Some(entry) = draft.record.entries.iter().find(is_blocking) {
        return draft.held_by(entry);
    }
    let strictest = (0..position).min_by_key(|at| draft.queue.live.tickets[*at].share.limit());
    let mut by = strictest.map(|at| draft.waiter_at(at)).unwrap_or_default();
    by.waiting = true;
    by.ahead = None;
    by
}

/// The time until an obstacle may have ended without a write.
fn retry_after(draft: &Draft<'_>, claim: &Claim, position: usize) -> Duration {
    let others = draft.record.entries.iter().filter(|entry| entry.holder != claim.holder());
    let ends = others.map(|entry| draft.times.until_proof(&entry.term));
    ends.chain(draft.queue.until_lapse(&draft.times, position)).fold(MAX_RETRY_AFTER, Duration::min)
}
