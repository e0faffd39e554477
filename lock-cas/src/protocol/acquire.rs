//! Grants a claim, or queues it and reports the blocking holder or waiter.
//!
//! A request reads both records of the name. A grant then writes only the holders' record, and a refusal at most the
//! queue record; see `refusal`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::kit::{evicted_waiter, locked};
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Lease, LockName, Result};

use super::claim::{ClaimState, Plan, TicketState, Waiter};
use super::draft::{Draft, Tactic, encode_value};
use super::records::Records;
use super::refusal::{Refusal, Wait, obstacle, refuse, update_queue};
use super::slot::Access;
use super::{queue, wait};
use crate::backend::Backend;
use crate::layout::record::Entry;

enum Outcome {
    Granted {
        lease: Lease,
        has_spent_ticket: bool,
    },
    Refused(Box<Refusal>),
    /// The record is congested, so the claim has changed nothing and backs off for `retry_after`.
    Yielded(Box<Contention>),
}

/// Calls `on_new_name` before it creates the name's record.
pub(crate) async fn request<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    on_new_name: impl Fn(&LockName) + Send + Sync + 'static,
) -> Result<Attempt> {
    let state = ClaimState::<B::Version>::of(claim);
    let round_trip = records.client.latency();
    let started = records.clock.now();
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        let outcome = step::<B>(draft, claim, round_trip)?;
        if matches!(outcome, Outcome::Granted { .. }) {
            // The caller counts the validity from the start of the request.
            let validity = claim.ttl().saturating_sub(claim.lock_delay());
            let used = draft.times.as_of.since(started);
            draft.note_validity(validity.saturating_sub(used));
            if draft.record.writes.is_empty() {
                on_new_name(claim.name());
            }
        }
        Ok(outcome)
    };
    let access = Access::Request { expects_grant: wait::is_near_front(&locked(&state.waiter)) };
    let committed = records.run_for(claim, access, step).await?;
    let Wait { mut held, plan } = match committed.value {
        Outcome::Granted { lease, has_spent_ticket } => {
            // The wait is over, but the release must still remove a ticket that the grant has not spent.
            let mut waiter = locked(&state.waiter);
            let ticket = if has_spent_ticket { TicketState::None } else { waiter.ticket };
            *waiter = Waiter::new(ticket);
            *locked(&state.keep_alive) = records.client.keep_alive(claim);
            return Ok(Attempt::Granted(lease));
        }
        Outcome::Refused(refusal) => update_queue(records, claim, *refusal, committed.seen, started).await,
        Outcome::Yielded(held) => Wait { plan: Plan::Yield(held.retry_after), held: *held },
    };
    locked(&state.waiter).plan = Some(plan);
    held.has_leased_entry = claim.queues();
    Ok(Attempt::Held(held))
}

/// Decides the request. It runs again in each round of its transaction, and only the last outcome counts.
fn step<B: Backend>(draft: &mut Draft<'_>, claim: &Claim, round_trip: Duration) -> Result<Outcome> {
    let state = ClaimState::<B::Version>::of(claim);
    if state.is_withdrawn.load(Ordering::Acquire) {
        claim.retire();
        let text = format!("the request for \"{}\" was withdrawn", claim.name());
        return Err(Error::refused(ErrorKind::Unavailable, text));
    }

    let holder = claim.holder();
    let limit = claim.share().limit();
    let term = draft.times.term(claim.ttl());
    // A repeated request restarts the lease that it already has. A shared lease does not satisfy an exclusive claim.
    if let Some(own) = draft.lease_of(holder)
        && (limit > 1 || own.share.is_exclusive())
    {
        own.term = term;
        let token = own.token;
        return Ok(Outcome::Granted { lease: draft.lease(claim, token), has_spent_ticket: false });
    }

    let mut waiter = locked(&state.waiter);
    let ticket = draft.queue.live.find(holder);
    let mut position = ticket.unwrap_or(draft.queue.live.tickets.len());
    if claim.queues() {
        // A waiter keeps the place of its first request, even while it has no ticket.
        let since = match ticket {
            Some(at) => draft.queue.live.tickets[at].since,
            None => waiter.since.unwrap_or_else(|| draft.queue.next_since(&draft.times)),
        };
        waiter.since = Some(since);
        waiter.first_counter.get_or_insert(draft.record.counter);
        if draft.queue.live.is_evicted(holder, since) {
            return Err(evicted_waiter(claim.name()));
        }
        if ticket.is_some() {
            // An earlier claim of the same holder, or a write whose reply was lost, may have added it.
            waiter.joins_at = None;
            if waiter.ticket != TicketState::InDoubt {
                waiter.ticket = TicketState::Queued;
            }
        } else if waiter.until_join(draft.times.as_of).is_zero() {
            position = draft.queue.live.position_of(since);
        }
    }

    if !draft.queue.admits(&draft.record, limit, position) {
        let refusal = refuse(draft, claim, &mut waiter, position, round_trip);
        return Ok(Outcome::Refused(Box::new(refusal)));
    }
    // On a congested record, only the first waiter and callers that try once keep racing for the lock.
    let is_first_waiter = ticket == Some(0);
    if let Tactic::Yield { pause } = draft.tactic
        && claim.queues()
        && !is_first_waiter
    {
        let held = Contention::new(obstacle(draft, limit, position), pause);
        return Ok(Outcome::Yielded(Box::new(held)));
    }
    // Set before the write is sent, so that a release of this claim knows that it must make that write fail.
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
    draft.queue.spend(&mut draft.record, ticket);
    draft.record.entries.push(Entry { token, value, ..draft.new_lease(claim) });
    if ticket == Some(0) {
        // The whole queue waits for this write.
        draft.is_urgent = true;
    }
    Ok(Outcome::Granted { lease: draft.lease(claim, token), has_spent_ticket: ticket.is_some() })
}
