//! Ends a claim's lease, and removes its ticket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join;
use lock_core::kit::locked;
use lock_core::{Claim, ReleaseOutcome, Result};

use super::claim::{ClaimState, TicketState, Waiter};
use super::draft::{Draft, vacate};
use super::records::Records;
use super::slot::Access;
use super::tickets;
use crate::backend::Backend;
use crate::layout::record::Kind;

pub(crate) async fn release<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    linger: Duration,
) -> Result<ReleaseOutcome> {
    let state = ClaimState::<B::Version>::of(claim);
    let is_in_doubt = claim.is_in_doubt();
    if is_in_doubt {
        state.is_withdrawn.store(true, Ordering::Release);
    }
    *locked(&state.keep_alive) = None;
    let ticket = locked(&state.waiter).ticket;
    let (ended, left) =
        join(end_lease(records, claim, linger, is_in_doubt, ticket), leave_queue(records, claim, ticket)).await;
    let outcome = ended?;
    // A retry would report that the lease was lost. A ticket that stays behind lapses when it is called.
    if outcome != ReleaseOutcome::Held {
        left?;
    }
    *locked(&state.waiter) = Waiter::new(TicketState::None);
    if is_in_doubt {
        claim.clear_doubt();
    }
    Ok(outcome)
}

async fn leave_queue<B: Backend>(records: &Arc<Records<B>>, claim: &Claim, ticket: TicketState) -> Result<()> {
    match ticket {
        TicketState::Queued | TicketState::InDoubt if records.may_use_queue(claim) => {
            tickets::leave(records, claim, ticket == TicketState::InDoubt).await
        }
        _ => Ok(()),
    }
}

async fn end_lease<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    linger: Duration,
    is_in_doubt: bool,
    ticket: TicketState,
) -> Result<ReleaseOutcome> {
    let was_held = AtomicBool::new(false);
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        // A new version makes a grant that is still in flight fail.
        let may_be_granted = ClaimState::<B::Version>::of(claim).may_be_granted.load(Ordering::Acquire);
        draft.must_write |= is_in_doubt && may_be_granted;
        let term = draft.times.term(linger);
        let Some(lease) = draft.own_lease(claim) else {
            if draft.may_be_applied && was_held.load(Ordering::Relaxed) {
                return Ok(ReleaseOutcome::Held);
            }
            return Ok(ReleaseOutcome::NotHeld);
        };
        was_held.store(true, Ordering::Relaxed);
        if linger.is_zero() {
            draft.record.entries.retain(|entry| (entry.kind, entry.holder) != (Kind::Lease, claim.holder()));
        } else {
            lease.term = term;
            vacate(lease);
        }
        // An older version may have dropped the list since the grant.
        if let TicketState::Spent(id) = ticket
            && !draft.record.spent_tickets.contains(&id)
        {
            draft.record.spent_tickets.push(id);
        }
        Ok(ReleaseOutcome::Held)
    };
    Ok(records.run_for(claim, Access::Holder, step).await?.0)
}
