//! Listing locks and jobs.

use std::collections::BTreeSet;

use lock_core::{HeldBy, LockName, Result, Space};

use super::inspect::holders_of;
use crate::protocol::Context;

/// Up to `limit` held names after `after`, in order.
pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let (pattern, mut after) = (cx.keys.names(space), after.cloned());
    loop {
        let mut names = names(cx, &pattern, |key| cx.keys.name(space, key), after.as_ref(), limit).await?;
        let held = holders_of(cx, space, &names).await?;
        // A page whose locks have all ended meanwhile is not the end of the list.
        if !held.is_empty() || names.is_empty() {
            return Ok(held);
        }
        after = names.pop();
    }
}

/// The first `limit` names after `after` that have a key matching `pattern`.
pub(crate) async fn names(
    cx: &Context,
    pattern: &str,
    name_of: impl Fn(&[u8]) -> Option<LockName>,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<LockName>> {
    let mut names = BTreeSet::new();
    let visit = |key: &[u8]| {
        names.extend(name_of(key).filter(|name| after.is_none_or(|after| name > after)));
        if names.len() > limit {
            names.pop_last();
        }
    };
    cx.client()?.scan(pattern, visit).await?;
    Ok(names.into_iter().collect())
}
