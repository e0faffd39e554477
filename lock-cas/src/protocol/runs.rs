//! Run records. They are part of the name's record, so that one write can check the holder too.

use std::sync::Arc;

use lock_core::{Claim, LockName, Result, Space, StoredRuns};

use super::draft::Draft;
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

pub(crate) async fn read<B: Backend>(records: &Arc<Records<B>>, name: &LockName) -> Result<Option<StoredRuns>> {
    let step = |draft: &mut Draft<'_>| Ok(draft.record.runs.as_ref().map(StoredRuns::new));
    Ok(records.run(name, Space::Locks, Access::Fresh, step).await?.0)
}

pub(crate) async fn replace<B: Backend>(
    records: &Arc<Records<B>>,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    let (holder, before, text) =
        (holder.map(Claim::holder), before.map(|runs| runs.text.clone()), text.map(str::to_owned));
    let step = move |draft: &mut Draft<'_>| {
        if draft.may_be_applied && draft.record.runs == text && text != before {
            return Ok(true);
        }
        let matches = draft.record.runs == before && holder.is_none_or(|holder| draft.lease_of(holder).is_some());
        if matches {
            draft.record.runs.clone_from(&text);
        }
        Ok(matches)
    };
    Ok(records.run(name, Space::Locks, Access::Holder, step).await?.0)
}
