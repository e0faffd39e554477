//! Ends a claim's lease, and removes its ticket.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Claim, ReleaseOutcome, Result};

use super::claim::{ClaimState, Waiter};
use super::draft::{Draft, vacate};
use super::queue;
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;
use crate::layout::record::Kind;

pub(crate) async fn release<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    linger: Duration,
) -> Result<ReleaseOutcome> {
    let is_in_doubt = claim.is_in_doubt();
    if is_in_doubt {
        ClaimState::<B::Version>::of(claim).is_withdrawn.store(true, Ordering::Release);
    }
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        // A new version makes a grant that is still in flight fail.
        draft.must_write |= is_in_doubt;
        queue::leave(draft, claim.holder());
        let term = draft.times.term(linger);
        let Some(lease) = draft.own_lease(claim) else { return Ok(ReleaseOutcome::NotHeld) };
        if linger.is_zero() {
            draft.record.entries.retain(|entry| (entry.kind, entry.holder) != (Kind::Lease, claim.holder()));
        } else {
            lease.term = term;
            vacate(lease);
        }
        Ok(ReleaseOutcome::Held)
    };
    let (outcome, _) = records.run_for(claim, Access::Holder, step).await?;
    *locked(&ClaimState::<B::Version>::of(claim).waiter) = Waiter::default();
    if is_in_doubt {
        claim.clear_doubt();
    }
    Ok(outcome)
}
