//! Extends leases.

use std::sync::Arc;

use lock_core::kit::erased::join_all;
use lock_core::{Claim, RenewalBatch, RenewalOutcome, Result};

use super::draft::Draft;
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

pub(crate) async fn renew<B: Backend>(records: &Arc<Records<B>>, batch: &RenewalBatch) -> Result<()> {
    let renewals = batch.leases().map(|(renewal, claim)| async move {
        let committed = records.run_for(claim, Access::Renewal, extend).await?;
        // Answered at once, so that a slow record does not delay the other leases.
        renewal.answer(committed.value);
        Ok(())
    });
    // Every renewal runs to its end before the first error is returned.
    let results: Vec<Result<()>> = join_all(renewals).await;
    results.into_iter().collect()
}

fn extend(draft: &mut Draft<'_>, claim: &Claim) -> Result<RenewalOutcome> {
    let Some(lease) = draft.lease_of(claim.holder()) else { return Ok(RenewalOutcome::NotHeld) };
    let old = lease.term;
    // Capped, so that the manual extension of a long lease does not back off for long.
    let time_left = draft.times.remaining(&old).min(draft.times.config.response_timeout * 4);
    draft.note_validity(time_left);
    // A caller that extends a detached lease knows its remaining time only roughly, and must not shorten it.
    let term = draft.times.extended(&old, claim.ttl());
    if let Some(lease) = draft.lease_of(claim.holder()) {
        lease.term = term;
    }
    Ok(RenewalOutcome::HeldFor(claim.ttl()))
}
