//! Shows the holders of a name.

use std::sync::Arc;

use lock_core::kit::has_news;
use lock_core::{HeldBy, LockName, Result, Space};

use crate::backend::Backend;
use crate::protocol::draft::Draft;
use crate::protocol::transaction::{Access, Records};
use crate::protocol::wait;

pub(super) fn holders(draft: &Draft<'_>) -> Vec<HeldBy> {
    draft.holders().map(|entry| draft.held_by(entry)).collect()
}

pub(crate) async fn inspect<B: Backend>(
    records: &Arc<Records<B>>,
    name: &LockName,
    space: Space,
) -> Result<Vec<HeldBy>> {
    Ok(records.run(name, space, Access::Fresh, |draft| Ok(holders(draft))).await?.0)
}

/// Waits for a hint that the holders of a lock differ from `known`.
pub(crate) async fn changed<B: Backend>(records: &Arc<Records<B>>, name: &LockName, known: &[HeldBy]) -> Result<()> {
    loop {
        let (now, seen) = records.run(name, Space::Locks, Access::Fresh, |draft| Ok(holders(draft))).await?;
        if has_news(&now, known) {
            return Ok(());
        }
        wait::changed(records, name, Space::Locks, seen).await?;
    }
}
