//! Deletes the records of unused names.
//!
//! The listing only rules records out. Each remaining name is read again with its queue, and a record is deleted on the
//! version that was judged, so a name that is used meanwhile stays.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use lock_core::{Error, ErrorKind, Result};

use super::list::{Listed, index};
use crate::backend::Backend;
use crate::client::Policy;
use crate::layout::keys::{self, PRIORITY_PREFIX, QUEUE_PREFIX};
use crate::layout::record::{PriorityRecord, Record, decode, millis, unix_millis};
use crate::protocol::draft::Draft;
use crate::protocol::records::Records;
use crate::protocol::slot::Access;

const CONCURRENT_DELETIONS: usize = 16;

/// A record that leasehold has written. It may have changed since it was read.
struct Found<V> {
    key: String,
    version: V,
    body: String,
    /// The server's clock at the read.
    date: Option<u64>,
}

/// Returns the number of names whose holders' record was deleted.
pub(crate) async fn prune<B: Backend>(records: &Arc<Records<B>>, idle: Duration) -> Result<u64> {
    prune_listed(records, index(records).await?.keys, idle, CONCURRENT_DELETIONS, &Policy::SCAN).await
}

/// As [`prune`], for these records only.
pub(super) fn prune_listed<'a, B: Backend>(
    records: &'a Arc<Records<B>>,
    listed: Vec<Listed<B::Version>>,
    idle: Duration,
    concurrency: usize,
    policy: &'a Policy,
) -> BoxFuture<'a, Result<u64>> {
    let mut auxiliary = Vec::new();
    let mut holders = Vec::new();
    for listed in listed {
        if listed.key.starts_with(QUEUE_PREFIX) || listed.key.starts_with(PRIORITY_PREFIX) {
            auxiliary.push(listed);
        } else if keys::is_for_holders(&listed.key) {
            holders.push(listed);
        }
    }
    Box::pin(async move {
        let mut damage = None;
        // One kind after the other, or two deletions of a queue would race, and the loser would keep its name.
        prune_each(auxiliary, concurrency, &mut damage, |listed| prune_auxiliary(records, listed, idle, policy))
            .await?;
        let deleted =
            prune_each(holders, concurrency, &mut damage, |listed| prune_holders(records, listed, idle, policy))
                .await?;
        damage.map_or(Ok(deleted), Err)
    })
}

/// Returns the number of deleted records, or the first error. The error of a record that cannot be parsed goes to `damage`
/// instead, because the records after it would never be pruned.
async fn prune_each<V, F>(
    listed: Vec<Listed<V>>,
    concurrency: usize,
    damage: &mut Option<Error>,
    prune_one: impl Fn(Listed<V>) -> F,
) -> Result<u64>
where
    F: Future<Output = Result<bool>>,
{
    let mut results = stream::iter(listed).map(prune_one).buffer_unordered(concurrency);
    let mut deleted = 0;
    while let Some(result) = results.next().await {
        match result {
            Ok(is_deleted) => deleted += u64::from(is_deleted),
            Err(error) if error.kind() == ErrorKind::Protocol => *damage = Some(error),
            Err(error) => return Err(error),
        }
    }
    Ok(deleted)
}

/// Deletes a queue record or a priority record if it is unused, and returns true if it did.
async fn prune_auxiliary<B: Backend>(
    records: &Arc<Records<B>>,
    listed: Listed<B::Version>,
    idle: Duration,
    policy: &Policy,
) -> Result<bool> {
    let Some(Found { key, version, body, date }) = find(records, listed, policy).await? else { return Ok(false) };
    let is_unused = if key.starts_with(QUEUE_PREFIX) {
        let queue = decode::<Record>(&key, &body)?;
        let has_no_waiters = |draft: &mut Draft<'_>| Ok(draft.queue.is_available && draft.queue.live.is_empty());
        is_idle(queue.written_at, date, idle)
            && records.run(&queue.name, queue.space, Access::Waiters, has_no_waiters).await?.value
    } else {
        is_idle(decode::<PriorityRecord>(&key, &body)?.written_at, date, idle)
    };
    if !is_unused {
        return Ok(false);
    }
    records.client.delete(&key, version, policy).await
}

/// Deletes a holders' record if it is unused, and returns true if it did.
async fn prune_holders<B: Backend>(
    records: &Arc<Records<B>>,
    listed: Listed<B::Version>,
    idle: Duration,
    policy: &Policy,
) -> Result<bool> {
    let Some(Found { key, body, date, .. }) = find(records, listed, policy).await? else { return Ok(false) };
    let record = decode::<Record>(&key, &body)?;
    let is_backup = keys::key(&record.name, record.space) != key;
    if is_backup || !is_candidate(&record, date, idle) {
        return Ok(false);
    }
    let is_unused = move |draft: &mut Draft<'_>| {
        let is_free = draft.record.entries.is_empty() && draft.queue.live.is_empty();
        Ok(is_free && is_candidate(&draft.record, draft.times.date, idle))
    };
    let checked = records.run(&record.name, record.space, Access::Waiters, is_unused).await?;
    if !checked.value {
        return Ok(false);
    }
    let Some(version) = checked.seen.versions.holders else { return Ok(false) };
    // Only the holders' record shows which tickets are spent. If the queue outlived it, they would block the next caller.
    if let Some(queue_version) = checked.seen.versions.queue {
        let queue_key = format!("{QUEUE_PREFIX}{}", keys::stem(&record.name, record.space));
        if !records.client.delete(&queue_key, queue_version, policy).await? {
            return Ok(false);
        }
    }
    records.client.delete(&key, version, policy).await
}

/// Takes the record from the listing, or reads it if the listing has only keys.
async fn find<B: Backend>(
    records: &Records<B>,
    listed: Listed<B::Version>,
    policy: &Policy,
) -> Result<Option<Found<B::Version>>> {
    let Listed { key, read } = listed;
    let read = match read {
        Some(read) => read,
        None => records.client.read(&key, policy).await?,
    };
    let Some(stored) = read.stored else { return Ok(None) };
    let Some(body) = stored.body else { return Ok(None) };
    Ok(Some(Found { key, version: stored.version, body, date: read.stamp.date.map(unix_millis) }))
}

/// Returns true if only a holder or a waiter can keep this holders' record.
fn is_candidate(record: &Record, date: Option<u64>, idle: Duration) -> bool {
    // A record without writes belongs to another lock client.
    !record.writes.is_empty() && record.runs.is_none() && is_idle(record.written_at, date, idle)
}

fn is_idle(written_at: Option<u64>, date: Option<u64>, idle: Duration) -> bool {
    let age = written_at.zip(date).map_or(0, |(at, now)| now.saturating_sub(at));
    age >= millis(idle)
}
