//! Scans the records in name order.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, future, stream};
use lock_core::{HeldBy, Listing, LockName, Moment, Result, Space};

use super::inspect::holders;
use crate::backend::{Backend, Read};
use crate::client::Policy;
use crate::layout::keys;
use crate::layout::record::{Record, decode};
use crate::protocol::draft::Draft;
use crate::protocol::records::Records;
use crate::protocol::slot::Access;

const CONCURRENT_READS: usize = 16;

/// Which names to scan.
struct Range<'a> {
    space: Space,
    after: Option<&'a LockName>,
    limit: usize,
}

impl Range<'_> {
    const ALL: [Range<'static>; 2] = [
        Range { space: Space::Locks, after: None, limit: usize::MAX },
        Range { space: Space::Permits, after: None, limit: usize::MAX },
    ];
}

/// The keys of all records.
pub(super) struct Index<V> {
    pub(super) keys: Vec<Listed<V>>,
    /// No record of the scan was read before this moment.
    started: Moment,
}

#[derive(Clone)]
pub(super) struct Listed<V> {
    pub(super) key: String,
    /// The record, if the listing included it.
    pub(super) read: Option<Read<V>>,
}

struct Named<V> {
    name: LockName,
    /// The holders' record, if it has been read already.
    read: Option<Read<V>>,
}

pub(crate) async fn list<B: Backend>(
    records: &Arc<Records<B>>,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let look = |draft: &Draft<'_>| Some(holders(draft)).filter(|holders| !holders.is_empty());
    view(records, &index(records).await?, Range { space, after, limit }, look).await
}

pub(crate) async fn list_runs<B: Backend>(
    records: &Arc<Records<B>>,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<LockName>> {
    let range = Range { space: Space::Locks, after, limit };
    let found = view(records, &index(records).await?, range, |draft| draft.record.runs.as_ref().map(drop)).await?;
    Ok(found.into_iter().map(|(name, ..)| name).collect())
}

/// Lists the keys once. A lock's record also has its run records.
pub(crate) async fn list_all<B: Backend>(records: &Arc<Records<B>>) -> Result<Listing> {
    let index = index(records).await?;
    let look = |draft: &Draft<'_>| Some((holders(draft), draft.record.runs.is_some()));
    let mut locks = Vec::new();
    let mut permits = Vec::new();
    let mut with_runs = Vec::new();
    for range in Range::ALL {
        let held = if range.space == Space::Locks { &mut locks } else { &mut permits };
        for (name, (holders, has_runs)) in view(records, &index, range, look).await? {
            if has_runs {
                with_runs.push(name.clone());
            }
            if !holders.is_empty() {
                held.push((name, holders));
            }
        }
    }
    Ok(Listing::new(locks, permits, Ok(with_runs)))
}

/// Runs a step on the holders' record of each name.
pub(super) async fn for_each_name<B: Backend>(
    records: &Arc<Records<B>>,
    step: fn(&mut Draft<'_>) -> Result<()>,
) -> Result<()> {
    for range in Range::ALL {
        let space = range.space;
        let names = names(records, &index(records).await?, range).await?;
        let visit = |named: Named<B::Version>| async move {
            records.run(&named.name, space, Access::Fresh, step).await.map(drop)
        };
        stream::iter(names).map(visit).buffered(CONCURRENT_READS).try_collect::<()>().await?;
    }
    Ok(())
}

/// Looks at each name of the range, until that has given `range.limit` results. It uses the records that have been read
/// already.
async fn view<B: Backend, T: Send + Sync + 'static>(
    records: &Arc<Records<B>>,
    index: &Index<B::Version>,
    range: Range<'_>,
    look: impl Fn(&Draft<'_>) -> Option<T> + Copy + Send + Sync + 'static,
) -> Result<Vec<(LockName, T)>> {
    let Range { space, limit, .. } = range;
    let names = names(records, index, range).await?;
    let visit = |named: Named<B::Version>| async move {
        let found = if let Some(read) = named.read
            && let Some(found) = records.view(&named.name, space, read, index.started, look)?
        {
            found
        } else {
            records.run(&named.name, space, Access::Fresh, move |draft| Ok(look(draft))).await?.value
        };
        Ok(found.map(|found| (named.name, found)))
    };
    stream::iter(names).map(visit).buffered(CONCURRENT_READS).try_filter_map(future::ok).take(limit).try_collect().await
}

pub(super) async fn index<B: Backend>(records: &Records<B>) -> Result<Index<B::Version>> {
    let started = records.clock.now();
    let keys = records.client.list().await?.into_iter().map(|(key, read)| Listed { key, read }).collect();
    Ok(Index { keys, started })
}

/// Returns the names of the range in order, without its limit.
async fn names<B: Backend>(
    records: &Records<B>,
    index: &Index<B::Version>,
    range: Range<'_>,
) -> Result<Vec<Named<B::Version>>> {
    let names = stream::iter(index.keys.clone()).map(|listed| name_of(records, range.space, listed));
    let mut names: Vec<_> = names.buffered(CONCURRENT_READS).try_filter_map(future::ok).try_collect().await?;
    names.retain(|named| Some(&named.name) > range.after);
    names.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(names)
}

/// Returns the name that a key stands for, if it is in this space.
async fn name_of<B: Backend>(
    records: &Records<B>,
    space: Space,
    listed: Listed<B::Version>,
) -> Result<Option<Named<B::Version>>> {
    let Listed { key, read } = listed;
    if space == Space::Locks && keys::is_plain(&key) {
        return Ok(LockName::new(&key).ok().map(|name| Named { name, read }));
    }
    if !key.starts_with(keys::hashed_prefix(space)) {
        return Ok(None);
    }
    let read = match read {
        Some(read) => read,
        None => records.client.read(&key, &Policy::SCAN).await?,
    };
    let Some(body) = read.stored.as_ref().and_then(|stored| stored.body.as_ref()) else { return Ok(None) };
    let name = decode::<Record>(&key, body)?.name;
    // A backup of a record under another key holds nothing.
    if keys::key(&name, space) != key {
        return Ok(None);
    }
    Ok(Some(Named { name, read: Some(read) }))
}
