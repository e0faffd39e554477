//! Listing held names.

use std::time::Duration;

use lock_core::kit::listing_step;
use lock_core::{HeldBy, Listing, LockName, Result, Space};

use crate::client::CallKind;
use crate::layout::kv::{MAX_TXN_OPS, SEMAPHORE_FLAGS};
use crate::protocol::holders::Holders;
use crate::protocol::{Context, runs};

pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    if limit == 0 {
        return Ok(Vec::new());
    }
    let keys = cx.client.list_all_keys(&cx.keys.prefix).await?;
    let mut names = names_in(cx, space, &keys);
    names.retain(|name| Some(name) > after);
    // The client limits each request.
    read_held(cx, space, &names, limit, Duration::MAX).await
}

pub(crate) async fn list_all(cx: &Context, timeout: Duration) -> Result<Listing> {
    let keys = listing_step(timeout, cx.client.list_all_keys(&cx.keys.prefix)).await?;
    let locks = read_held(cx, Space::Locks, &names_in(cx, Space::Locks, &keys), usize::MAX, timeout).await?;
    let permits = read_held(cx, Space::Permits, &names_in(cx, Space::Permits, &keys), usize::MAX, timeout).await?;
    Ok(Listing::new(locks, permits, Ok(runs::names_in(cx, &keys))))
}

/// The names of a space that have one of these keys, in order.
fn names_in(cx: &Context, space: Space, keys: &[String]) -> Vec<LockName> {
    let name_of = |key: &String| match space {
        Space::Locks => cx.keys.name_of_lock(key),
        Space::Permits => cx.keys.name_of_semaphore(key),
    };
    let mut names: Vec<_> = keys.iter().filter_map(name_of).collect();
    // Consul sorts by the encoded names.
    names.sort();
    names
}

/// The first `limit` of these names that are held, with their holders. `timeout` applies to each read.
async fn read_held(
    cx: &Context,
    space: Space,
    names: &[LockName],
    limit: usize,
    timeout: Duration,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let mut held = Vec::new();
    for page in names.chunks(MAX_TXN_OPS) {
        let keys: Vec<_> = page.iter().map(|name| cx.keys.main_key(name, space)).collect();
        let pairs = listing_step(timeout, cx.client.read(CallKind::Request, &keys)).await?;
        for (name, pair) in page.iter().zip(pairs) {
            if space == Space::Permits && pair.flags != SEMAPHORE_FLAGS {
                continue;
            }
            let describe = async {
                let holders = Holders::of(cx, CallKind::Request, name, space, pair).await?;
                holders.without_ended_holds().await?.describe_all().await
            };
            let holders = listing_step(timeout, describe).await?;
            if !holders.is_empty() {
                held.push((name.clone(), holders));
            }
            if held.len() == limit {
                return Ok(held);
            }
        }
    }
    Ok(held)
}
