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

/// What a release must undo, as of its start.
#[derive(Clone, Copy)]
struct Release {
    /// How long the name stays blocked afterwards.
    linger: Duration,
    /// A request of the claim may still be in flight.
    is_in_doubt: bool,
    ticket: TicketState,
}

pub(crate) async fn release<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    linger: Duration,
) -> Result<ReleaseOutcome> {
    let state = ClaimState::<B::Version>::of(claim);
    let is_in_doubt = claim.is_in_doubt();
    if is_in_doubt {
        // Set before the step is added, so that an unfinished request cannot draft a grant after it.
        state.is_withdrawn.store(true, Ordering::Release);
    }
    *locked(&state.keep_alive) = None;
    let ticket = locked(&state.waiter).ticket;
    let release = Release { linger, is_in_doubt, ticket };
    let (ended, left) = join(end_lease(records, claim, release), leave_queue(records, claim, ticket)).await;
    let outcome = ended?;
    // A retry would report that the lease was lost. A ticket that stays behind lapses when it is called.
    if outcome != ReleaseOutcome::Held {
        left?;
    }
    *locked(&state.waiter) = Waiter::new(TicketState::None);
    if is_in_doubt {
        // No request in flight can grant the claim any more.
        claim.clear_doubt();
    }
    Ok(outcome)
}

async fn leave_queue<B: Backend>(records: &Arc<Records<B>>, claim: &Claim, ticket: TicketState) -> Result<()> {
    // Another process may have waited for this lease, as with the commands `acquire` and `release`.
    let is_adopted = !ClaimState::<B::Version>::of(claim).is_requested.load(Ordering::Relaxed);
    let may_have_ticket = ticket != TicketState::None || is_adopted;
    if !may_have_ticket || !records.may_use_queue(claim) {
        return Ok(());
    }
    let leave = tickets::leave(records, claim, ticket);
    if matches!(ticket, TicketState::Queued | TicketState::InDoubt) {
        return leave.await;
    }
    // A spent ticket matters only after version 0.1.1 has dropped the list of them, so it must not fail the release.
    let time_limit = records.clock.now().after(records.config.response_timeout / 2);
    tokio::select! {
        biased;
        _ = leave => {}
        () = records.clock.sleep_until(time_limit) => {}
    }
    Ok(())
}

async fn end_lease<B: Backend>(records: &Arc<Records<B>>, claim: &Claim, release: Release) -> Result<ReleaseOutcome> {
    // Shared by the rounds of the step: an earlier round may have ended the lease that a later one does not find.
    let was_held = AtomicBool::new(false);
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        let may_be_granted = ClaimState::<B::Version>::of(claim).may_be_granted.load(Ordering::Acquire);
        if release.is_in_doubt && may_be_granted {
            // A new version makes a grant that is still in flight fail.
            draft.must_write = true;
        }
        draft.record.embedded_queue.remove(claim.holder());
        let term = draft.times.term(release.linger);
        let Some(lease) = draft.own_lease(claim) else {
            if draft.may_be_applied && was_held.load(Ordering::Relaxed) {
                return Ok(ReleaseOutcome::Held);
            }
            return Ok(ReleaseOutcome::NotHeld);
        };
        was_held.store(true, Ordering::Relaxed);
        if release.linger.is_zero() {
            draft.record.entries.retain(|entry| entry.kind != Kind::Lease || entry.holder != claim.holder());
        } else {
            lease.term = term;
            vacate(lease);
        }
        // An older version may have dropped the list since the grant.
        if let TicketState::Spent(id) = release.ticket
            && !draft.record.spent_tickets.contains(&id)
        {
            draft.record.spent_tickets.push(id);
        }
        Ok(ReleaseOutcome::Held)
    };
    let committed = records.run_for(claim, Access::Holder, step).await?;
    Ok(committed.value)
}
