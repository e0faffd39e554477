//! The holders of one name, and the [`FenceCondition`] of a holder.

use lock_core::{HeldBy, Holder, LockName, Result, Space};

use crate::client::CallKind;
use crate::protocol::Context;
use crate::protocol::holders::Holders;

pub(crate) async fn inspect(cx: &Context, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    Holders::current(cx, name, space).await?.describe_all().await
}

/// A condition that fences a write inside Consul, by checking that the holder still owns the lock key.
///
/// Add two operations to the write's transaction (`PUT /v1/txn`), using any client: `check-session` with
/// `key` and `session`, and `check-index` with `key` and `index`. The write then fails if the session has
/// ended or the lock was broken, however late it arrives. This needs no separate fence and does not depend
/// on clocks.
///
/// `check-session` alone is not enough: a process's locks share a session, so it would also pass for a later
/// acquisition by the same process. Publishing a new value changes the index, so fetch the condition again
/// afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct FenceCondition {
    /// The lock's key, with its prefix.
    pub key: String,
    /// The session that must hold the key.
    pub session: String,
    /// The key's required `ModifyIndex`.
    pub index: u64,
}

pub(crate) async fn fence_condition(cx: &Context, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
    let holders = Holders::read(cx, CallKind::Request, name, Space::Locks).await?;
    let is_held = holders.describe_all().await?.iter().any(|by| by.holder == Some(holder) && !by.vacant);
    let pair = holders.main;
    Ok(is_held.then_some(FenceCondition { key: pair.key, session: pair.session, index: pair.modify_index }))
}
