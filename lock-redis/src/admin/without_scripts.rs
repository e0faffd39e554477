//! Reading holders and waiters with plain commands, for a user who may not run scripts.
//!
//! These reads are not atomic. Their order ensures that a lease that lasts throughout is never missed.
//!
//! Without `TIME`, the server's clock is derived from `PEXPIRETIME`, which needs Redis 7.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::future::try_join;
use lock_core::{ErrorKind, HeldBy, LockName, Result, Share, Space};

use crate::layout::record::{LockValue, share_with_limit};
use crate::layout::reply::remaining_from_pttl;
use crate::protocol::Context;
use crate::protocol::plain_read::send;

/// The most attempts to read a name that changes between shared and exclusive leases.
const MAX_READS: usize = 3;
/// The reply of `PTTL` for a key that does not exist.
const NO_KEY: i64 = -2;

pub(super) fn holders<'a>(cx: &'a Context, space: Space, name: &'a LockName) -> BoxFuture<'a, Result<Vec<HeldBy>>> {
    Box::pin(async move {
        let key = cx.keys.of_name(space, name);
        let slot = cx.keys.lock_slot(name);
        let mut remaining = None;
        for _ in 0..MAX_READS {
            // Unlike `GET`, this does not fail on a key of another type.
            let (mut values, pttl): (Vec<Option<Vec<u8>>>, i64) =
                try_join(send(cx, slot, redis::cmd("MGET").arg(&key)), send(cx, slot, redis::cmd("PTTL").arg(&key)))
                    .await?;
            if pttl == NO_KEY {
                return Ok(Vec::new());
            }
            remaining = remaining_from_pttl(pttl);
            if let Some(value) = values.pop().flatten() {
                let share = share_with_limit(space, 1);
                return Ok(vec![LockValue::parse(&value).into_held_by(&cx.tokens.realm(), share, remaining)]);
            }
            if let Some(sharers) = sharers(cx, space, name).await? {
                return Ok(sharers);
            }
        }
        // The key belongs to another program.
        Ok(vec![LockValue::default().into_held_by(&cx.tokens.realm(), Share::Lock, remaining)])
    })
}

/// The sharers of a name, sorted by token. `None` if its key does not hold sharers, or no longer does.
async fn sharers(cx: &Context, space: Space, name: &LockName) -> Result<Option<Vec<HeldBy>>> {
    let key = cx.keys.of_name(space, name);
    let slot = cx.keys.lock_slot(name);
    // Before the leases, so that none looks expired because the read was slow.
    let Some(now) = server_millis(cx, slot, &key).await? else { return Ok(None) };
    let leases = match members(cx, slot, &key).await {
        // The key is not a sorted set.
        Err(error) if error.kind() == ErrorKind::Protocol => return Ok(None),
        leases => leases?,
    };
    let records: HashMap<String, String> =
        send(cx, slot, redis::cmd("HGETALL").arg(cx.keys.shares(space, name))).await?;
    if leases.is_empty() || records.is_empty() {
        return Ok(None);
    }
    let mut sharers = Vec::new();
    for (holder, expiry) in leases {
        let remaining = expiry as i64 - now;
        if remaining <= 0 {
            continue;
        }
        let record = records.get(&holder).and_then(|record| record.split_once('.'));
        // A sharer without a record has just left.
        let Some((limit, rest)) = record else { continue };
        let share = share_with_limit(space, limit.parse().unwrap_or(1));
        let value = LockValue::parse(format!("{holder}.{rest}").as_bytes());
        sharers.push(value.into_held_by(&cx.tokens.realm(), share, remaining_from_pttl(remaining)));
    }
    sharers.sort_by_key(|by| (by.token.as_ref().map(|token| token.number()), by.holder));
    Ok(Some(sharers))
}

/// The live entries of a queue in order, each with its age and its remaining time in milliseconds.
/// `scripts/queue.lua` describes the members.
pub(super) async fn queue_entries(cx: &Context, space: Space, name: &LockName) -> Result<Vec<(String, u64, u64)>> {
    let key = cx.keys.queue(space, name);
    let slot = cx.keys.lock_slot(name);
    let Some(now) = server_millis(cx, slot, &key).await? else { return Ok(Vec::new()) };
    let members = members(cx, slot, &key).await?;
    let mut lapse_times = HashMap::new();
    let mut entries = Vec::new();
    // The lapse times have negative scores, so they come first.
    for (member, score) in &members {
        if let Some(entry) = member.strip_prefix('-') {
            lapse_times.insert(entry, -*score as i64);
        } else if let Some(lapses_at) = lapse_times.get(member.as_str()).filter(|lapses_at| **lapses_at > now) {
            let arrived_at = *score as i64 / 1000;
            let age = u64::try_from(now - arrived_at).unwrap_or(0);
            entries.push((member.clone(), age, lapses_at.abs_diff(now)));
        }
    }
    Ok(entries)
}

/// The members of a sorted set with their scores, in order.
async fn members(cx: &Context, slot: u16, key: &str) -> Result<Vec<(String, f64)>> {
    send(cx, slot, redis::cmd("ZRANGEBYSCORE").arg(key).arg("-inf").arg("+inf").arg("WITHSCORES")).await
}

/// The server's clock in milliseconds. `key` is one with an expiry; the result may be `None` if it does not exist.
async fn server_millis(cx: &Context, slot: u16, key: &str) -> Result<Option<i64>> {
    match send(cx, slot, &redis::cmd("TIME")).await {
        Ok((seconds, micros)) => {
            let time = Duration::from_secs(seconds) + Duration::from_micros(micros);
            return Ok(i64::try_from(time.as_millis()).ok());
        }
        Err(error) if error.kind() != ErrorKind::Denied => return Err(error),
        Err(_) => {}
    }
    // `+@read` lacks `TIME`, but the clock is a key's expiry minus its remaining time. If the expiry changes
    // meanwhile, the earlier one can only make the clock slow.
    let before: i64 = send(cx, slot, redis::cmd("PEXPIRETIME").arg(key)).await?;
    let remaining: i64 = send(cx, slot, redis::cmd("PTTL").arg(key)).await?;
    let after: i64 = send(cx, slot, redis::cmd("PEXPIRETIME").arg(key)).await?;
    let expiry = before.min(after);
    Ok((expiry >= 0 && remaining >= 0).then(|| expiry - remaining))
}
