//! Reading the holders of a name.

use std::time::Duration;

use etcd_client::{GetOptions, GetResponse};
use futures_util::future::BoxFuture;
use lock_core::kit::listing_step;
use lock_core::{HeldBy, LockName, Result, Space};

use super::{Context, leader};
use crate::client::Client;
use crate::client::txn::oldest;
use crate::layout::keys::{LockKey, range_end};
use crate::layout::queue::{Queue, check_entries, limit_of};
use crate::layout::record::held_by;

/// The maximum number of keys with values in one page. etcd's clients take messages of up to four megabytes.
const MAX_ENTRIES_PER_PAGE: i64 = 250;

/// The maximum number of keys without values in one page.
pub(crate) const MAX_KEYS_PER_PAGE: usize = 1_000;

/// Describes the keys of all holders of a name, with the epoch of a leader.
pub(crate) async fn describe(cx: &Context, name: &LockName, keys: &[LockKey]) -> Result<Vec<HeldBy>> {
    let mut holders: Vec<_> = keys.iter().map(|key| held_by(key, &cx.realm())).collect();
    if let ([key], [by]) = (keys, &mut holders[..])
        && !by.vacant
        && by.token.is_none()
    {
        by.token = leader::read_epoch(cx, name, key).await?;
    }
    Ok(holders)
}

/// The keys of the holders of a name, and the revision at which they were read. Fails if one is not a lock's.
pub(crate) fn read_holders<'a>(
    cx: &'a Context,
    space: Space,
    name: &'a LockName,
) -> BoxFuture<'a, Result<(i64, Vec<LockKey>)>> {
    Box::pin(async move {
        let range = cx.keys.range(space, name);
        let (revision, keys) = read_admitted(&cx.client, &range).await?;
        check_entries(&range, &keys).map(|()| (revision, keys))
    })
}

/// The admitted keys of a range. For an exclusive lock, only the head is read.
pub(crate) async fn read_admitted(client: &Client, range: &[u8]) -> Result<(i64, Vec<LockKey>)> {
    let reply = client.get("inspecting", range, Some(oldest(1).with_prefix())).await?;
    match LockKey::first(&reply) {
        Some(head) if limit_of(range, &head) > 1 => {
            read_queue(client, range).await.map(|(revision, queue)| (revision, queue.admitted))
        }
        head => Ok((reply.header().map_or(0, |header| header.revision()), head.into_iter().collect())),
    }
}

/// The keys that a range had at the revision of the first page, without those that left before their page.
///
/// Later pages are not read at that revision, because a compaction can remove it.
pub(crate) fn read_queue<'a>(client: &'a Client, range: &'a [u8]) -> BoxFuture<'a, Result<(i64, Queue)>> {
    Box::pin(async move {
        let mut revision = 0;
        let mut keys = Vec::new();
        let mut on_page = |page: &GetResponse| {
            if revision == 0 {
                revision = page.header().map_or(0, |header| header.revision());
            }
            keys.extend(page.kvs().iter().filter(|kv| kv.create_revision() <= revision).map(LockKey::of));
        };
        scan(client, range, GetOptions::new().with_limit(MAX_ENTRIES_PER_PAGE), Duration::MAX, &mut on_page).await?;
        Ok((revision, Queue::new(range, keys)))
    })
}

/// Reads all keys with this prefix, in pages of the limit in `options`. `timeout` applies to each page.
pub(crate) fn scan<'a>(
    client: &'a Client,
    prefix: &'a [u8],
    options: GetOptions,
    timeout: Duration,
    on_page: &'a mut (dyn FnMut(&GetResponse) + Send),
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let options = options.with_range(range_end(prefix));
        let mut from = if prefix.is_empty() { vec![0] } else { prefix.to_vec() };
        loop {
            let page = listing_step(timeout, client.get("inspecting", &from, Some(options.clone()))).await?;
            on_page(&page);
            if !page.more() {
                return Ok(());
            }
            let Some(last) = page.kvs().last() else { return Ok(()) };
            from = [last.key(), &[0]].concat();
        }
    })
}
