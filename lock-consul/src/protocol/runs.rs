//! The run records of jobs: one key per name, without a session.

use lock_core::{Claim, Error, ErrorExt as _, LockName, Result, StoredRuns};

use super::Context;
use super::claim::{Carrier, holding};
use crate::client::CallKind;
use crate::layout::kv::KvOp;

pub(crate) async fn read(cx: &Context, name: &LockName) -> Result<Option<StoredRuns>> {
    let mark = cx.mark();
    let key = cx.keys.runs().lock_key(name);
    let mut pairs = cx.client.read(CallKind::Request, &[mark.key.clone(), key]).await?;
    if !pairs.first().is_some_and(|pair| mark.is_in(pair)) {
        return Err(cx.lose_realm(&mark));
    }
    let Some(pair) = pairs.pop().filter(|pair| pair.exists()) else { return Ok(None) };
    let text = String::from_utf8(pair.value).map_err(|_| {
        Error::unexpected_reply(format!("the Consul key {} does not contain run records; delete it", pair.key))
    })?;
    Ok(Some(StoredRuns::new(text).with_version(pair.modify_index)))
}

pub(crate) async fn replace(
    cx: &Context,
    name: &LockName,
    holder: Option<&Claim>,
    before: Option<&StoredRuns>,
    text: Option<&str>,
) -> Result<bool> {
    const ACTION: &str = "writing a run record";
    let mark = cx.mark();
    let key = cx.keys.runs().lock_key(name);
    let mut ops = vec![mark.is_unchanged()];
    if let Some(claim) = holder {
        let Some((carrier, index)) = holding(claim) else { return Ok(false) };
        let lock = cx.keys.lock_key(name);
        ops.push(KvOp::check_session(&lock, carrier.id()));
        if matches!(carrier, Carrier::Shared(_)) {
            // A later claim may hold the key on the same session.
            ops.push(KvOp::check_index(&lock, index));
        }
    }
    ops.push(before.map_or_else(|| KvOp::check_absent(&key), |before| KvOp::check_index(&key, before.version)));
    ops.push(text.map_or_else(|| KvOp::delete(&key), |text| KvOp::set(&key, text.as_bytes(), 0)));
    // Not batched: two writes in one transaction would share an index.
    match cx.client.transact(CallKind::Request, ACTION, &ops, true).await? {
        Ok(_) => Ok(true),
        Err(errors) => cx.explain(&mark, ACTION, &errors).map(|_| false),
    }
}

pub(crate) async fn list(cx: &Context, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
    let keys = cx.client.list_all_keys(&cx.keys.runs().prefix).await?;
    Ok(names_in(cx, &keys).into_iter().filter(|name| Some(name) > after).take(limit).collect())
}

/// The names whose run records have one of these keys, in order.
pub(crate) fn names_in(cx: &Context, keys: &[String]) -> Vec<LockName> {
    let runs = cx.keys.runs();
    let mut names: Vec<_> = keys.iter().filter_map(|key| runs.name_of_lock(key)).collect();
    // Consul sorts by the encoded names.
    names.sort();
    names
}
