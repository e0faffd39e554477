//! Deletes the records of unused names.

use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;

use super::list::{Range, scan};
use crate::backend::Backend;
use crate::layout::keys::key;
use crate::layout::record::millis;
use crate::protocol::draft::Draft;
use crate::protocol::records::Records;

pub(crate) async fn prune<B: Backend>(records: &Arc<Records<B>>, idle: Duration) -> Result<u64> {
    let is_unused = move |draft: &mut Draft<'_>| {
        let record = &draft.record;
        let age = record.written_at.zip(draft.times.date).map_or(0, |(at, now)| now.saturating_sub(at));
        let is_empty = record.entries.is_empty() && record.queue.is_empty() && record.runs.is_none();
        // A record without writes belongs to another lock client.
        (!record.writes.is_empty() && is_empty && age >= millis(idle)).then_some(())
    };
    let mut deleted = 0;
    for range in Range::ALL {
        let space = range.space;
        for (name, (), seen) in scan(records, range, is_unused).await? {
            if let Some(version) = seen.version {
                deleted += u64::from(records.client.delete(&key(&name, space), version).await?);
            }
        }
    }
    Ok(deleted)
}
