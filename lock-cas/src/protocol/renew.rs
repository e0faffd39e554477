//! Extends leases.

use std::sync::Arc;

use futures_util::future::join_all;
use lock_core::{Claim, RenewalBatch, RenewalOutcome, Result};

use super::draft::Draft;
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

pub(crate) async fn renew<B: Backend>(records: &Arc<Records<B>>, batch: &RenewalBatch) -> Result<()> {
    let renewals = batch.leases().map(|(renewal, claim)| async move {
        records.run_for(claim, Access::Renewal, extend).await.map(|(outcome, _)| renewal.answer(outcome))
    });
    join_all(renewals).await.into_iter().collect()
}

fn extend(draft: &mut Draft<'_>, claim: &Claim) -> Result<RenewalOutcome> {
    let Some(old) = draft.lease_of(claim.holder()).map(|lease| lease.term) else { return Ok(RenewalOutcome::NotHeld) };
    // Capped, so that the manual extension of a long lease does not back off for long.
    let time_left = draft.times.remaining(&old).min(draft.times.config.response_timeout * 4);
    draft.renews_within = Some(draft.renews_within.map_or(time_left, |least| least.min(time_left)));
    // A caller that extends a detached lease knows its remaining time only roughly, and must not shorten it.
    let term = draft.times.extended(&old, claim.ttl());
    if let Some(lease) = draft.lease_of(claim.holder()) {
        lease.term = term;
    }
    Ok(RenewalOutcome::HeldFor(claim.ttl()))
}
