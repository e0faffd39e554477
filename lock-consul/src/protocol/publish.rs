//! Published values, and waiting for their change.

use std::time::Duration;

use lock_core::kit::has_news;
use lock_core::{Claim, Error, HeldBy, LockName, Result, Space};

use super::Context;
use super::claim::{Carrier, holding, state};
use super::holders::Holders;
use crate::client::CallKind;
use crate::layout::kv::{KvOp, LOCK_FLAGS};

pub(crate) async fn publish(cx: &Context, claim: &Claim, value: &[u8]) -> Result<bool> {
    let Some((carrier, _)) = holding(claim) else { return Ok(false) };
    let Carrier::Dedicated(session) = carrier else {
        // On a shared session, only the record in the key identifies the holder.
        return Err(Error::invalid_config("on Consul, a lock can publish a value only if it was acquired with one"));
    };
    let key = cx.keys.lock_key(claim.name());
    let ops = [KvOp::check_session(&key, &session), KvOp::set(&key, value, LOCK_FLAGS)];
    let Ok(pairs) = cx.client.transact(CallKind::Release, "publishing", &ops, true).await? else { return Ok(false) };
    if let (Some(index), Some(pair)) = (&mut state(claim).held, pairs.last()) {
        *index = pair.modify_index;
    }
    Ok(true)
}

pub(crate) async fn changed(cx: &Context, name: &LockName, seen: &[HeldBy]) -> Result<()> {
    let (pair, key) = cx.client.read_for_watch(cx.keys.lock_key(name)).await?;
    if has_news(&Holders::of(cx, CallKind::Request, name, Space::Locks, pair).await?.describe_all().await?, seen) {
        return Ok(());
    }
    // An observer polls again after this time, and would abandon a second query.
    cx.client.wait_for_change(key, Duration::from_secs(2)).await
}
