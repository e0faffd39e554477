//! Grants a claim, or queues it and reports the blocking holder or waiter.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::internal::evicted_waiter;
use lock_core::kit::locked;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, HeldBy, Lease, Result};

use super::claim::{ClaimState, Plan, Waiter};
use super::draft::{Draft, encode_value};
use super::records::Records;
use super::slot::Access;
use super::{queue, wait};
use crate::backend::Backend;
use crate::layout::record::{Entry, Kind};

/// The longest time for which a waiter relies on a watch, whose connection may be dead.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(10);

enum Outcome {
    Granted(Lease),
    /// The claim has this many tickets before it.
    Refused(Contention, usize),
    /// The record is congested, so the claim has changed nothing and backs off for `retry_after`.
    Yielded(Contention),
}

pub(crate) async fn request<B: Backend>(records: &Arc<Records<B>>, claim: &Claim) -> Result<Attempt> {
    let (outcome, seen) = records.run_for(claim, Access::Request, step::<B>).await?;
    let mut waiter = locked(&ClaimState::<B::Version>::of(claim).waiter);
    let (mut held, plan) = match outcome {
        Outcome::Granted(lease) => {
            *waiter = Waiter::default();
            return Ok(Attempt::Granted(lease));
        }
        Outcome::Refused(held, position) => {
            (held, wait::plan(&records.config, &mut waiter.poll, position, seen.version))
        }
        Outcome::Yielded(held) => {
            let pause = held.retry_after;
            (held, Plan::Yield(pause))
        }
    };
    (waiter.plan, held.has_leased_entry) = (Some(plan), claim.queues());
    Ok(Attempt::Held(held))
}

fn step<B: Backend>(draft: &mut Draft<'_>, claim: &Claim) -> Result<Outcome> {
    let state = ClaimState::<B::Version>::of(claim);
    if state.is_withdrawn.load(Ordering::Acquire) {
        claim.retire();
        return Err(Error::refused(
            ErrorKind::Unavailable,
            format!("the request for \"{}\" was withdrawn", claim.name()),
        ));
    }
    let (holder, limit, term) = (claim.holder(), claim.share().limit(), draft.times.term(claim.ttl()));
    if let Some(own) = draft.lease_of(holder).filter(|own| limit > 1 || own.share.is_exclusive()) {
        own.term = term;
        let token = own.token;
        return Ok(Outcome::Granted(draft.lease(claim, token)));
    }
    let ticket = queue::find(draft, holder);
    let since = claim.queues().then(|| {
        let since = &mut locked(&state.waiter).since;
        *since = ticket.map(|at| draft.record.queue.tickets[at].since).or(*since);
        *since.get_or_insert_with(|| queue::next_since(draft))
    });
    if since.is_some_and(|since| queue::is_evicted(draft, holder, since)) {
        return Err(evicted_waiter(claim.name()));
    }
    let position = ticket.or(since.map(|since| queue::position_of(draft, since)));
    let position = position.unwrap_or(draft.record.queue.tickets.len());
    draft.is_urgent |= ticket == Some(0);
    if let Some(pause) = draft.yield_for.filter(|_| claim.queues() && ticket != Some(0)) {
        return Ok(Outcome::Yielded(Contention::new(obstacle(draft, limit, position), pause)));
    }
    if queue::admits(draft, limit, position) {
        return grant(draft, claim).map(Outcome::Granted);
    }
    let mut by = obstacle(draft, limit, position);
    // The terms of dead waiters start only when they are stored, so a try that they block must write too.
    draft.must_write |= draft.is_queue_stale && (claim.queues() || by.waiting);
    if let Some(since) = since {
        queue::enter(draft, claim, since);
        by.ahead = Some((draft.holders().count() + position) as u32);
    }
    Ok(Outcome::Refused(Contention::new(by, retry_after(draft, claim, position)), position))
}

/// Adds the claim's lease. On an error, the draft is unchanged.
fn grant(draft: &mut Draft<'_>, claim: &Claim) -> Result<Lease> {
    let value = claim.value().map(|value| encode_value(&value));
    draft.check_room(value.as_deref())?;
    let token = Some(draft.next_token()?);
    queue::leave(draft, claim.holder());
    draft.record.entries.push(Entry { token, value, ..draft.new_lease(claim) });
    Ok(draft.lease(claim, token))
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
    let strictest = (0..position).min_by_key(|at| draft.record.queue.tickets[*at].share.limit());
    let mut by = strictest.map(|at| queue::describe(draft, at)).unwrap_or_default();
    (by.waiting, by.ahead) = (true, None);
    by
}

/// The time until an obstacle may have ended without a write, or the claim's ticket needs a renewal.
fn retry_after(draft: &Draft<'_>, claim: &Claim, position: usize) -> Duration {
    let renewal = (position == 0).then(|| claim.ttl().max(Contention::ENTRY_TTL) / 3);
    let others = draft.record.entries.iter().filter(|entry| entry.holder != claim.holder());
    let ends = others.map(|entry| draft.times.until_proof(&entry.term));
    ends.chain(queue::until_lapse(draft, position)).chain(renewal).fold(MAX_RETRY_AFTER, Duration::min)
}
