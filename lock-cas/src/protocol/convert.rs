//! Converts a writer to a reader, or the only reader to a writer.

use std::sync::Arc;

use lock_core::{Claim, Lease, Result, Share};

use super::draft::Draft;
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

pub(crate) async fn convert<B: Backend>(
    records: &Arc<Records<B>>,
    claim: &Claim,
    token: u64,
    to: Share,
) -> Result<Option<Lease>> {
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        let is_alone = draft.holders().count() == 1;
        let Some(mut lease) = draft.lease_of(claim.holder()).cloned() else { return Ok(None) };
        let changes = to.is_exclusive() != lease.share.is_exclusive();
        if changes && (lease.token != Some(token) || !is_alone) {
            return Ok(None);
        }
        if changes && to.is_exclusive() {
            // Readers that have left may have had greater tokens.
            lease.token = Some(draft.next_token()?);
        }
        if let Some(stored) = draft.lease_of(claim.holder()) {
            (stored.share, stored.token) = (to, lease.token);
        }
        // A conversion in the other direction may still be in flight.
        draft.must_write = true;
        Ok(Some(draft.lease(claim, lease.token)))
    };
    Ok(records.run_for(claim, Access::Holder, step).await?.0)
}
