//! Listing locks and jobs. Each call scans the whole database once.

use std::collections::BTreeSet;

use lock_core::{HeldBy, Listing, LockName, Result, Space};

use super::inspect::holders_of;
use crate::protocol::Context;

/// The most names whose holders are read concurrently.
const MAX_CONCURRENT_NAMES: usize = 1_024;

/// Up to `limit` held names after `after`, in order.
pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let names = names_after(cx, &cx.keys.names(space), |key| cx.keys.name(space, key), after).await?;
    read_held(cx, space, names, limit).await
}

pub(crate) async fn list_runs(cx: &Context, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
    let names = names_after(cx, &cx.keys.all_runs(), |key| cx.keys.job(key), after).await?;
    Ok(names.into_iter().take(limit).collect())
}

pub(crate) async fn list_all(cx: &Context) -> Result<Listing> {
    // Sets, because a scan can return a key twice.
    let mut locks = BTreeSet::new();
    let mut permits = BTreeSet::new();
    let mut records = BTreeSet::new();
    let mut visit = |key: &[u8]| {
        locks.extend(cx.keys.name(Space::Locks, key));
        permits.extend(cx.keys.name(Space::Permits, key));
        records.extend(cx.keys.job(key));
    };
    cx.client()?.scan(&cx.keys.pattern(), &mut visit).await?;
    let locks = read_held(cx, Space::Locks, locks, usize::MAX).await?;
    let permits = read_held(cx, Space::Permits, permits, usize::MAX).await?;
    Ok(Listing::new(locks, permits, Ok(records.into_iter().collect())))
}

/// The names after `after` that have a key matching `pattern`.
async fn names_after(
    cx: &Context,
    pattern: &str,
    name_of: impl Fn(&[u8]) -> Option<LockName> + Sync,
    after: Option<&LockName>,
) -> Result<BTreeSet<LockName>> {
    let mut names = BTreeSet::new();
    let mut visit = |key: &[u8]| names.extend(name_of(key).filter(|name| Some(name) > after));
    cx.client()?.scan(pattern, &mut visit).await?;
    Ok(names)
}

/// The first `limit` of these names that are still held, with their holders.
async fn read_held(
    cx: &Context,
    space: Space,
    names: BTreeSet<LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let mut unread = names.into_iter();
    let mut held = Vec::new();
    while held.len() < limit && unread.len() > 0 {
        let count = (limit - held.len()).min(MAX_CONCURRENT_NAMES);
        let next: Vec<_> = unread.by_ref().take(count).collect();
        held.extend(holders_of(cx, space, &next).await?);
    }
    Ok(held)
}
