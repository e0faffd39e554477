//! Listing the names that are held.

use std::time::Duration;

use etcd_client::{GetOptions, GetResponse};
use futures_util::future::BoxFuture;
use lock_core::kit::erased::try_join_all;
use lock_core::kit::listing_step;
use lock_core::{Error, HeldBy, Listing, LockName, Result, Space};

use super::inspect::describe_with_times;
use crate::client::connect::MAX_IN_FLIGHT;
use crate::layout::queue::is_entry;
use crate::protocol::holders::{MAX_KEYS_PER_PAGE, read_admitted, scan};
use crate::protocol::{Context, runs};

/// A name and its holders.
type HeldName = (LockName, Vec<HeldBy>);

pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let mut names = Vec::new();
    let visit = |key: &[u8]| names.extend(cx.keys.name_of(space, key).filter(|name| Some(name) > after));
    let timeout = cx.client.scan_request_timeout();
    scan_keys(cx, &cx.keys.prefix_of(space), timeout, visit).await?;
    read_held(cx, space, names, limit, timeout).await
}

pub(crate) async fn list_all(cx: &Context, timeout: Duration) -> Result<Listing> {
    let mut locks = Vec::new();
    let mut permits = Vec::new();
    let visit = |key: &[u8]| {
        locks.extend(cx.keys.name_of(Space::Locks, key));
        permits.extend(cx.keys.name_of(Space::Permits, key));
    };
    scan_keys(cx, cx.keys.prefix(), timeout, visit).await?;
    let locks = read_held(cx, Space::Locks, locks, usize::MAX, timeout).await?;
    let permits = read_held(cx, Space::Permits, permits, usize::MAX, timeout).await?;
    // Unlike the scan, this read checks the realm, so that lost data is not taken for a store without jobs.
    let records = runs::list(cx, None, usize::MAX, timeout).await;
    Ok(Listing::new(locks, permits, records))
}

/// Visits the keys with this prefix. From etcd 3.7, a reply without values has no leases either.
async fn scan_keys(cx: &Context, prefix: &str, timeout: Duration, mut visit: impl FnMut(&[u8]) + Send) -> Result<()> {
    let mut on_page = |page: &GetResponse| {
        for kv in page.kvs() {
            visit(kv.key());
        }
    };
    let options = GetOptions::new().with_keys_only().with_limit(MAX_KEYS_PER_PAGE as i64);
    scan(&cx.client, prefix.as_bytes(), options, timeout, &mut on_page).await
}

/// The first `limit` of these names that are held, with their holders. `timeout` applies to each read.
fn read_held(
    cx: &Context,
    space: Space,
    mut names: Vec<LockName>,
    limit: usize,
    timeout: Duration,
) -> BoxFuture<'_, Result<Vec<HeldName>>> {
    Box::pin(async move {
        // etcd sorts by encoded key, not by name, and a name can have many keys.
        names.sort();
        names.dedup();
        let mut held = Vec::new();
        for names in names.chunks(MAX_IN_FLIGHT) {
            let holders = read_holders(cx, space, names, timeout).await?;
            held.extend(names.iter().cloned().zip(holders).filter(|(_, holders)| !holders.is_empty()));
            if held.len() >= limit {
                break;
            }
        }
        held.truncate(limit);
        Ok(held)
    })
}

/// The holders of each name.
async fn read_holders(cx: &Context, space: Space, names: &[LockName], timeout: Duration) -> Result<Vec<Vec<HeldBy>>> {
    let entries = names.iter().map(|name| async move {
        let range = cx.keys.range(space, name);
        let (_, mut keys) = listing_step(timeout, read_admitted(&cx.client, &range)).await?;
        keys.retain(|key| is_entry(&range, key));
        Ok::<_, Error>((name, keys))
    });
    describe_with_times(cx, &try_join_all(entries).await?, timeout).await
}
