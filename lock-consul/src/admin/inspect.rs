//! Inspecting one name.

use lock_core::{HeldBy, Holder, LockName, Result, Space};

use crate::client::CallKind;
use crate::fence::FenceCondition;
use crate::protocol::Context;
use crate::protocol::holders::Holders;

pub(crate) async fn inspect(cx: &Context, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    Holders::current(cx, name, space).await?.describe_all().await
}

pub(crate) async fn fence_condition(cx: &Context, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
    let holders = Holders::read(cx, CallKind::Request, name, Space::Locks).await?;
    let is_held = holders.describe_all().await?.iter().any(|by| by.holder == Some(holder) && !by.vacant);
    let pair = holders.main;
    Ok(is_held.then_some(FenceCondition { key: pair.key, session: pair.session, index: pair.modify_index }))
}
