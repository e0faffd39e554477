//! Reading the holders and waiters of names.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use lock_core::kit::erased;
use lock_core::{Error, ErrorKind, HeldBy, LockName, Result, Share, Space};
use redis::Value;

use super::without_scripts;
use crate::layout::queue::waiter;
use crate::layout::record::{LockValue, share_with_limit};
use crate::layout::reply::{parsed, remaining_from_pttl};
use crate::layout::script::{self, Call, NO_ARGUMENTS};
use crate::protocol::{Context, Rights};

type HeldName = (LockName, Vec<HeldBy>);

/// The most keys that one call reads.
const MAX_BATCH: usize = 256;

/// A name, the value at its key, and its remaining time.
type Found<'a> = (&'a LockName, LockValue, Option<Duration>);

pub(crate) async fn inspect(cx: &Context, space: Space, name: &LockName) -> Result<Vec<HeldBy>> {
    Ok(holders_of(cx, space, std::slice::from_ref(name)).await?.pop().map(|(_, holders)| holders).unwrap_or_default())
}

/// The live entries in a name's queue.
pub(crate) async fn waiters(cx: &Context, space: Space, name: &LockName) -> Result<Vec<HeldBy>> {
    let (holders, entries) = read_queue(cx, space, name).await.map_err(|error| match error.kind() {
        ErrorKind::Denied => {
            let text = format!(
                "this user may not read the queue of \"{name}\"; grant its key and +time +type +zcard +zrangebyscore +zscore"
            );
            Error::refused(ErrorKind::Denied, text).with_source(error)
        }
        _ => error,
    })?;
    let waiters = entries.into_iter().zip(holders..).map(|((entry, age, remaining), ahead)| {
        let mut by = waiter(space, &entry);
        by.held_for = Some(Duration::from_millis(age));
        by.remaining = Some(Duration::from_millis(remaining));
        by.ahead = Some(ahead);
        by
    });
    Ok(waiters.collect())
}

/// The number of holders, and the live entries with their age and remaining time in milliseconds.
async fn read_queue(cx: &Context, space: Space, name: &LockName) -> Result<(u32, Vec<(String, u64, u64)>)> {
    if cx.rights() != Rights::ReadWithoutScripts {
        let keys = [cx.keys.of_name(space, name), cx.keys.queue(space, name)];
        let call = Call::new(&script::WAITERS, cx.keys.lock_slot(name), &keys, NO_ARGUMENTS);
        // While a slot migration has split the keys, they can only be read one by one.
        if let Some(reply) = cx.client()?.run_splittable(call).await? {
            return reply.parse();
        }
    }
    let entries = without_scripts::queue_entries(cx, space, name).await?;
    if entries.is_empty() {
        return Ok((0, entries));
    }
    let holders = inspect(cx, space, name).await?.len();
    Ok((u32::try_from(holders).unwrap_or(u32::MAX), entries))
}

/// The held names among `names` with their holders, sorted by name.
pub(super) fn holders_of<'a>(
    cx: &'a Context,
    space: Space,
    names: &'a [LockName],
) -> BoxFuture<'a, Result<Vec<HeldName>>> {
    Box::pin(async move {
        let mut holders = if cx.rights() == Rights::ReadWithoutScripts {
            let holders =
                erased::try_join_all(names.iter().map(|name| without_scripts::holders(cx, space, name))).await?;
            names.iter().cloned().zip(holders).collect()
        } else {
            holders_by_script(cx, space, names).await?
        };
        holders.retain(|(_, holders)| !holders.is_empty());
        holders.sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok(holders)
    })
}

async fn holders_by_script(cx: &Context, space: Space, names: &[LockName]) -> Result<Vec<HeldName>> {
    let mut by_slot: BTreeMap<u16, Vec<&LockName>> = BTreeMap::new();
    for name in names {
        by_slot.entry(cx.keys.lock_slot(name)).or_default().push(name);
    }
    let mut reads = Vec::new();
    for (slot, names) in &by_slot {
        reads.extend(names.chunks(MAX_BATCH).map(|batch| values(cx, *slot, space, batch)));
    }
    let mut holders = Vec::new();
    for (name, value, remaining) in erased::try_join_all(reads).await?.into_iter().flatten() {
        holders.push(async move {
            let holders = if value.is_text {
                vec![value.into_held_by(&cx.tokens.realm(), share_with_limit(space, 1), remaining)]
            } else {
                sharers(cx, space, name, remaining).await?
            };
            Ok::<_, Error>((name.clone(), holders))
        });
    }
    erased::try_join_all(holders).await
}

/// Reads the keys of names that share a slot.
async fn values<'a>(cx: &Context, slot: u16, space: Space, names: &[&'a LockName]) -> Result<Vec<Found<'a>>> {
    let keys: Vec<String> = names.iter().map(|name| cx.keys.of_name(space, name)).collect();
    let mut found = Vec::with_capacity(names.len());
    let Some(reply) = cx.client()?.run_splittable(Call::new(&script::INSPECT, slot, &keys, NO_ARGUMENTS)).await? else {
        for name in names.chunks(1) {
            found.extend(Box::pin(values(cx, slot, space, name)).await?);
        }
        return Ok(found);
    };
    for (name, answer) in names.iter().zip(reply.elements(2 * names.len())?.chunks(2)) {
        match answer {
            [Value::Nil, _] => {}
            [Value::BulkString(value), Value::Int(pttl)] => {
                found.push((*name, LockValue::parse(value), remaining_from_pttl(*pttl)));
            }
            _ => return Err(reply.unexpected()),
        }
    }
    Ok(found)
}

/// The sharers of a name whose key is not a string, sorted by token. The holder is unknown if the key belongs to
/// another program, or if this user may not read the sharers.
async fn sharers(cx: &Context, space: Space, name: &LockName, remaining: Option<Duration>) -> Result<Vec<HeldBy>> {
    let keys = [cx.keys.of_name(space, name), cx.keys.shares(space, name)];
    let call = Call::new(&script::INSPECT_SHARES, cx.keys.lock_slot(name), &keys, NO_ARGUMENTS);
    let reply = match cx.client()?.run(call).await {
        Err(error) if error.kind() == ErrorKind::Denied => {
            return Ok(vec![LockValue::default().into_held_by(&cx.tokens.realm(), Share::Lock, remaining)]);
        }
        reply => reply?,
    };
    let holder = |sharer: &[Value]| {
        let [Value::BulkString(value), Value::Int(pttl), limit] = sharer else { return None };
        let share = share_with_limit(space, parsed(limit)?);
        Some(LockValue::parse(value).into_held_by(&cx.tokens.realm(), share, remaining_from_pttl(*pttl)))
    };
    let holders = reply.value.as_sequence().and_then(|parts| parts.chunks(3).map(holder).collect());
    let mut holders: Vec<_> = holders.ok_or_else(|| reply.unexpected())?;
    holders.sort_by_key(|by| (by.token.as_ref().map(|token| token.number()), by.holder));
    Ok(holders)
}
