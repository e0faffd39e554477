//! Shows the holders and waiters of a name.

use std::sync::Arc;

use lock_core::kit::has_news;
use lock_core::{HeldBy, LockName, Result, Space};

use crate::backend::Backend;
use crate::protocol::claim::Versions;
use crate::protocol::draft::Draft;
use crate::protocol::records::Records;
use crate::protocol::slot::{Access, Committed};
use crate::protocol::wait;

pub(super) fn holders(draft: &Draft<'_>) -> Vec<HeldBy> {
    draft.holders().map(|entry| draft.held_by(entry)).collect()
}

pub(crate) async fn inspect<B: Backend>(
    records: &Arc<Records<B>>,
    name: &LockName,
    space: Space,
) -> Result<Vec<HeldBy>> {
    Ok(records.run(name, space, Access::Fresh, |draft| Ok(holders(draft))).await?.value)
}

pub(crate) async fn waiters<B: Backend>(
    records: &Arc<Records<B>>,
    name: &LockName,
    space: Space,
) -> Result<Vec<HeldBy>> {
    let step = |draft: &mut Draft<'_>| {
        Ok((0..draft.queue.live.tickets.len()).map(|position| draft.waiter_at(position)).collect())
    };
    Ok(records.run(name, space, Access::Waiters, step).await?.value)
}

/// Waits for a hint that the holders of a lock differ from `known`.
pub(crate) async fn changed<B: Backend>(records: &Arc<Records<B>>, name: &LockName, known: &[HeldBy]) -> Result<()> {
    loop {
        let Committed { value: now, seen } =
            records.run(name, Space::Locks, Access::Fresh, |draft| Ok(holders(draft))).await?;
        if has_news(&now, known) {
            return Ok(());
        }
        let pause = records.config.poll_interval.after(seen.quiet_for);
        let versions = Versions { holders: seen.versions.holders, queue: None };
        wait::changed(records, name, Space::Locks, versions, pause).await;
    }
}
