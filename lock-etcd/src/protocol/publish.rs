//! Published values, and waiting for them to change.

use lock_core::kit::has_news;
use lock_core::{Claim, HeldBy, LockName, Result, Space};

use super::claim::ClaimState;
use super::convert::{KeyChange, change_key};
use super::{Context, holders};
use crate::layout::keys::candidate_record;
use crate::layout::record::with_published;

/// Replaces the value that a claim publishes, if it holds its name.
pub(crate) async fn publish(cx: &Context, claim: &Claim, value: &[u8]) -> Result<bool> {
    let state = ClaimState::of(claim);
    let Some(entry) = state.entry().filter(|entry| entry.token.is_some()) else { return Ok(false) };
    let value = match candidate_record(&entry.key) {
        Some(_) => Some(value.to_vec()),
        None => with_published(entry.value(), value),
    };
    let Some(value) = value else { return Ok(false) };
    let change = KeyChange { key: entry.key.clone(), value, share: entry.share(), if_alone: false };
    Ok(change_key(cx, state, &entry, &change).await?.is_some())
}

/// Waits until the holders of a lock or their values may differ from `seen`.
pub(crate) async fn wait_for_change(cx: &Context, name: &LockName, seen: &[HeldBy]) -> Result<()> {
    let (revision, keys) = holders::read_holders(cx, Space::Locks, name).await?;
    let mut holders = holders::describe(cx, name, &keys).await?;
    holders.retain(|by| !by.vacant);
    // An observer of the leader has seen one holder at most.
    holders.truncate(seen.len().max(1));
    if has_news(&holders, seen) {
        return Ok(());
    }
    let range = cx.keys.range(Space::Locks, name);
    let record = cx.keys.leader_key(name);
    tokio::select! {
        changed = cx.watches.wait_for_any_change(&range, revision) => changed,
        // A leader that had to wait records its epoch a moment later.
        changed = cx.watches.wait_for_any_change(&record, revision) => changed,
    }
}
