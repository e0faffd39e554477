//! Replaces a holder's value.

use std::sync::Arc;

use lock_core::{Claim, Result};

use super::draft::{Draft, encode_value};
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

pub(crate) async fn publish<B: Backend>(records: &Arc<Records<B>>, claim: &Claim, value: &[u8]) -> Result<bool> {
    let value = encode_value(value);
    let step = move |draft: &mut Draft<'_>, claim: &Claim| {
        let Some(old) = draft.lease_of(claim.holder()).map(|lease| lease.value.take()) else { return Ok(false) };
        let room = draft.check_room(Some(&value));
        if let Some(lease) = draft.lease_of(claim.holder()) {
            lease.value = if room.is_ok() { Some(value.clone()) } else { old };
        }
        // The value may need the room of those tickets.
        draft.record.embedded_queue = None;
        // The write of an earlier value may still be in flight.
        draft.must_write = true;
        room.map(|()| true)
    };
    Ok(records.run_for(claim, Access::Holder, step).await?.0)
}
