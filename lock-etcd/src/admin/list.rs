//! Listing the names that are held.

use std::collections::BTreeSet;

use etcd_client::{GetOptions, GetResponse};
use futures_util::future::try_join_all;
use lock_core::{Error, HeldBy, LockName, Result, Space};

use super::inspect::describe_with_times;
use crate::client::connect::MAX_IN_FLIGHT;
use crate::layout::queue::is_entry;
use crate::protocol::Context;
use crate::protocol::holders::{read_admitted, scan};

/// The maximum number of keys without values in one page.
const MAX_KEYS_PER_PAGE: i64 = 1_000;

pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    // etcd sorts by encoded key, not by name. From etcd 3.7, a reply without values has no leases either.
    let mut names = BTreeSet::new();
    let on_page =
        |page: &GetResponse| names.extend(page.kvs().iter().filter_map(|kv| cx.keys.name_of(space, kv.key())));
    let options = GetOptions::new().with_keys_only().with_limit(MAX_KEYS_PER_PAGE);
    scan(&cx.client, cx.keys.prefix_of(space).as_bytes(), options, on_page).await?;
    let names: Vec<_> = names.into_iter().filter(|name| after.is_none_or(|after| name > after)).collect();
    let mut held = Vec::new();
    for names in names.chunks(MAX_IN_FLIGHT) {
        let entries = names.iter().map(|name| async move {
            let range = cx.keys.range(space, name);
            let (_, mut keys) = read_admitted(&cx.client, &range).await?;
            keys.retain(|key| is_entry(&range, key));
            Ok::<_, Error>((name, keys))
        });
        let holders = describe_with_times(cx, &try_join_all(entries).await?).await?;
        held.extend(names.iter().cloned().zip(holders).filter(|(_, holders)| !holders.is_empty()));
        if held.len() >= limit {
            break;
        }
    }
    held.truncate(limit);
    Ok(held)
}
