//! Scans the records in name order.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, future, stream};
use lock_core::{HeldBy, Listing, LockName, Result, Space};

use super::inspect::holders;
use crate::backend::Backend;
use crate::client::Policy;
use crate::layout::keys;
use crate::layout::record::{Record, decode};
use crate::protocol::claim::Seen;
use crate::protocol::draft::Draft;
use crate::protocol::records::Records;
use crate::protocol::slot::Access;

const CONCURRENT_READS: usize = 16;

/// Which names to scan.
pub(super) struct Range<'a> {
    pub(super) space: Space,
    pub(super) after: Option<&'a LockName>,
    pub(super) limit: usize,
}

impl Range<'_> {
    pub(super) const ALL: [Range<'static>; 2] = [
        Range { space: Space::Locks, after: None, limit: usize::MAX },
        Range { space: Space::Permits, after: None, limit: usize::MAX },
    ];
}

pub(crate) async fn list<B: Backend>(
    records: &Arc<Records<B>>,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let step = |draft: &mut Draft<'_>| Some(holders(draft)).filter(|holders| !holders.is_empty());
    let found = scan(records, Range { space, after, limit }, Access::Fresh, step).await?;
    Ok(found.into_iter().map(|(name, holders, _)| (name, holders)).collect())
}

pub(crate) async fn list_runs<B: Backend>(
    records: &Arc<Records<B>>,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<LockName>> {
    let range = Range { space: Space::Locks, after, limit };
    let found = scan(records, range, Access::Fresh, |draft| draft.record.runs.as_ref().map(drop)).await?;
    Ok(found.into_iter().map(|(name, ..)| name).collect())
}

/// Lists the keys once. A lock's record also has its run records.
pub(crate) async fn list_all<B: Backend>(records: &Arc<Records<B>>) -> Result<Listing> {
    let keys = records.client.keys().await?;
    let step = |draft: &mut Draft<'_>| Some((holders(draft), draft.record.runs.is_some()));
    let mut locks = Vec::new();
    let mut permits = Vec::new();
    let mut with_runs = Vec::new();
    for range in Range::ALL {
        let held = if range.space == Space::Locks { &mut locks } else { &mut permits };
        for (name, (holders, has_runs), _) in scan_keys(records, keys.clone(), range, Access::Fresh, step).await? {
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

/// Runs a step on each name of the range, until it has returned `range.limit` results.
pub(super) async fn scan<B: Backend, T: Send + Sync + 'static>(
    records: &Arc<Records<B>>,
    range: Range<'_>,
    access: Access,
    step: impl Fn(&mut Draft<'_>) -> Option<T> + Copy + Send + Sync + 'static,
) -> Result<Vec<(LockName, T, Seen<B::Version>)>> {
    scan_keys(records, records.client.keys().await?, range, access, step).await
}

/// Like [`scan`], for keys that have been listed.
async fn scan_keys<B: Backend, T: Send + Sync + 'static>(
    records: &Arc<Records<B>>,
    keys: Vec<String>,
    range: Range<'_>,
    access: Access,
    step: impl Fn(&mut Draft<'_>) -> Option<T> + Copy + Send + Sync + 'static,
) -> Result<Vec<(LockName, T, Seen<B::Version>)>> {
    let Range { space, after, limit } = range;
    let names = stream::iter(keys).map(|key| name_of(records, space, key));
    let mut names: Vec<_> = names.buffered(CONCURRENT_READS).try_filter_map(future::ok).try_collect().await?;
    names.retain(|name| Some(name) > after);
    names.sort();
    let visit = |name: LockName| async move {
        let committed = records.run(&name, space, access, move |draft| Ok(step(draft))).await?;
        Ok(committed.value.map(|found| (name, found, committed.seen)))
    };
    stream::iter(names).map(visit).buffered(CONCURRENT_READS).try_filter_map(future::ok).take(limit).try_collect().await
}

/// Returns the name that a key stands for, if it is in this space.
async fn name_of<B: Backend>(records: &Records<B>, space: Space, key: String) -> Result<Option<LockName>> {
    if !key.starts_with(keys::hashed_prefix(space)) {
        return Ok(LockName::new(&key).ok().filter(|_| space == Space::Locks && keys::is_plain(&key)));
    }
    let body = records.client.read(&key, &Policy::SCAN).await?.stored.and_then(|stored| stored.body);
    body.map(|body| Ok(decode::<Record>(&key, &body)?.name)).transpose()
}
