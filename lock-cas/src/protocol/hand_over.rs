//! Passes a lock to the next holder in one write.

use std::sync::Arc;

use lock_core::{Claim, Lease, Result};

use super::acquire::{check_wanted, grant};
use super::draft::Draft;
use super::transaction::{Access, Records};
use crate::backend::Backend;
use crate::layout::record::Kind;

pub(crate) async fn pass<B: Backend>(records: &Arc<Records<B>>, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
    let to = to.clone();
    let step = move |draft: &mut Draft<'_>, from: &Claim| {
        if check_wanted::<B>(&to).is_err() || draft.own_lease(from).is_none() {
            return Ok(None);
        }
        let before = draft.record.entries.clone();
        draft.remove(Kind::Lease, from.holder());
        let granted = grant(draft, &to);
        if !matches!(granted, Ok(Some(_))) {
            draft.record.entries = before;
        }
        granted
    };
    Ok(records.run_for(from, Access::Holder, step).await?.0)
}
