//! Converts a writer to a reader, or the only reader to a writer.

use std::sync::Arc;

use lock_core::{Claim, Lease, Result, Share};

use super::draft::Draft;
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

/// Returns `None` if the claim has no lease, or if it would change while it has another token or is not alone.
pub(crate) async fn convert<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    token: u64,
    to: Share,
) -> Result<Option<Lease>> {
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        let is_alone = draft.holders().count() == 1;
        let Some(lease) = draft.lease_of(claim.holder()) else { return Ok(None) };
        let mut lease_token = lease.token;
        // A repeated conversion finds the lease already converted, and succeeds.
        let changes = to.is_exclusive() != lease.share.is_exclusive();
        if changes && (lease_token != Some(token) || !is_alone) {
            return Ok(None);
        }
        if changes && to.is_exclusive() {
            // Readers that have left may have had greater tokens.
            lease_token = Some(draft.next_token()?);
        }
        if let Some(lease) = draft.lease_of(claim.holder()) {
            lease.share = to;
            lease.token = lease_token;
        }
        // A conversion in the other direction may still be in flight.
        draft.must_write = true;
        Ok(Some(draft.lease(claim, lease_token)))
    };
    let committed = records.run_for(claim, Access::Holder, step).await?;
    Ok(committed.value)
}
