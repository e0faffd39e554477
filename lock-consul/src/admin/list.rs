//! Listing held names.

use lock_core::{HeldBy, LockName, Result, Space};

use crate::client::CallKind;
use crate::layout::kv::{MAX_TXN_OPS, SEMAPHORE_FLAGS};
use crate::protocol::Context;
use crate::protocol::holders::Holders;

pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let mut held = Vec::new();
    if limit == 0 {
        return Ok(held);
    }
    let name_of = |key: String| match space {
        Space::Locks => cx.keys.name_of_lock(&key),
        Space::Permits => cx.keys.name_of_semaphore(&key),
    };
    let keys = cx.client.list_keys(&cx.keys.prefix).await?;
    let mut names: Vec<_> = keys.into_iter().filter_map(name_of).filter(|name| Some(name) > after).collect();
    // Consul sorts by the encoded names.
    names.sort();
    for page in names.chunks(MAX_TXN_OPS) {
        let keys: Vec<_> = page.iter().map(|name| cx.keys.main_key(name, space)).collect();
        for (name, pair) in page.iter().zip(cx.client.read(CallKind::Request, &keys).await?) {
            if space == Space::Permits && pair.flags != SEMAPHORE_FLAGS {
                continue;
            }
            let holders = Holders::of(cx, CallKind::Request, name, space, pair).await?;
            let holders = holders.without_ended_holds().await?.describe_all().await?;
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
