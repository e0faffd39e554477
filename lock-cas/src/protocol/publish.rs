//! Replaces a holder's value.

use std::sync::Arc;

use lock_core::{Claim, Result};

use super::draft::{Draft, encode_value};
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

/// Returns false if the claim has no lease.
pub(crate) async fn publish<B: Backend>(records: &Arc<Records<B>>, claim: &Claim, value: &[u8]) -> Result<bool> {
    let value = encode_value(value);
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        let Some(lease) = draft.lease_of(claim.holder()) else { return Ok(false) };
        // The old value is taken out first, so that it does not count against the room for the new one.
        let old = lease.value.take();
        let room = draft.check_room(Some(&value));
        if let Some(lease) = draft.lease_of(claim.holder()) {
            lease.value = if room.is_ok() { Some(value.clone()) } else { old };
        }
        // The write of an earlier value may still be in flight.
        draft.must_write = true;
        room?;
        Ok(true)
    };
    let committed = records.run_for(claim, Access::Holder, step).await?;
    Ok(committed.value)
}
