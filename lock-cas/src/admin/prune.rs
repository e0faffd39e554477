//! Deletes the records of unused names.

use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;

use super::list::{Range, scan};
use crate::backend::Backend;
use crate::client::Policy;
use crate::layout::keys::{PRIORITY_PREFIX, QUEUE_PREFIX, key};
use crate::layout::record::{PriorityRecord, Record, decode, millis, unix_millis};
use crate::protocol::draft::Draft;
use crate::protocol::records::Records;
use crate::protocol::slot::Access;

/// Returns the number of names whose holders' record was deleted.
pub(crate) async fn prune<B: Backend>(records: &Arc<Records<B>>, idle: Duration) -> Result<u64> {
    // Queues go first, because only the holders' record shows which of their tickets are spent.
    for key in records.client.list().await?.into_keys() {
        if key.starts_with(QUEUE_PREFIX) || key.starts_with(PRIORITY_PREFIX) {
            prune_auxiliary(records, &key, idle).await?;
        }
    }
    let is_unused = move |draft: &mut Draft<'_>| {
        let record = &draft.record;
        let is_empty = record.entries.is_empty() && record.runs.is_none() && draft.queue.live.is_empty();
        // A record without writes belongs to another lock client.
        (!record.writes.is_empty() && is_empty && is_idle(record.written_at, draft.times.date, idle)).then_some(())
    };
    let mut deleted = 0;
    for range in Range::ALL {
        let space = range.space;
        for (name, (), seen) in scan(records, range, Access::Waiters, is_unused).await? {
            if let Some(version) = seen.versions.holders {
                deleted += u64::from(records.client.delete(&key(&name, space), version, &Policy::SCAN).await?);
            }
        }
    }
    Ok(deleted)
}

/// Deletes a queue record or a priority record if it is unused.
async fn prune_auxiliary<B: Backend>(records: &Arc<Records<B>>, key: &str, idle: Duration) -> Result<()> {
    let read = records.client.read(key, &Policy::SCAN).await?;
    let Some(stored) = read.stored else { return Ok(()) };
    let Some(body) = &stored.body else { return Ok(()) };
    let date = read.stamp.date.map(unix_millis);
    let is_unused = if key.starts_with(QUEUE_PREFIX) {
        let queue = decode::<Record>(key, body)?;
        let has_no_waiters = |draft: &mut Draft<'_>| Ok(draft.queue.live.is_empty());
        is_idle(queue.written_at, date, idle)
            && records.run(&queue.name, queue.space, Access::Waiters, has_no_waiters).await?.value
    } else {
        is_idle(decode::<PriorityRecord>(key, body)?.written_at, date, idle)
    };
    if is_unused {
        records.client.delete(key, stored.version, &Policy::SCAN).await?;
    }
    Ok(())
}

fn is_idle(written_at: Option<u64>, date: Option<u64>, idle: Duration) -> bool {
    let age = written_at.zip(date).map_or(0, |(at, now)| now.saturating_sub(at));
    age >= millis(idle)
}
