//! Run records. They are part of the name's record, so that one write can check the holder too.

use std::sync::Arc;

use lock_core::{Claim, LockName, Result, Space, StoredRuns};

use super::draft::Draft;
use super::records::Records;
use super::slot::Access;
use crate::backend::Backend;

pub(crate) async fn read<B: Backend>(records: &Arc<Records<B>>, name: &LockName) -> Result<Option<StoredRuns>> {
    let step = |draft: &mut Draft<'_>| Ok(draft.record.runs.as_ref().map(StoredRuns::new));
    let committed = records.run(name, Space::Locks, Access::Fresh, step).await?;
    Ok(committed.value)
}

/// Replaces the run records if they equal `before` and the `holder`, if given, has its lease. Returns true if it did.
pub(crate) async fn replace<B: Backend>(
    records: &Arc<Records<B>>,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    let holder = holder.map(Claim::holder);
    let before = before.map(|runs| runs.text.clone());
    let text = text.map(str::to_owned);
    let step = move |draft: &mut Draft<'_>| {
        // An earlier round of this step may have written the text.
        if draft.may_be_applied && draft.record.runs == text && text != before {
            return Ok(true);
        }
        if draft.record.runs != before {
            return Ok(false);
        }
        if let Some(holder) = holder
            && draft.lease_of(holder).is_none()
        {
            return Ok(false);
        }
        draft.record.runs.clone_from(&text);
        Ok(true)
    };
    let committed = records.run(name, Space::Locks, Access::Holder, step).await?;
    Ok(committed.value)
}
