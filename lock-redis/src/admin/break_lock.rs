//! Breaking a lock for an operator.

use std::time::Duration;

use lock_core::{BreakMode, Error, ErrorKind, Eviction, HeldBy, Holder, LockName, Result};

use crate::layout::queue::waiter;
use crate::layout::record::{LockValue, holder_prefix};
use crate::layout::reply::{remaining_from_pttl, status};
use crate::layout::script::{self, Call, NO_ARGUMENTS};
use crate::protocol::Context;
use crate::protocol::realm::run_with_realm;
use crate::protocol::tokens::{Counter, MAX_TOKEN_LEAD, realm_from_id, warn_if_raised};

/// Ends the lease of the holder that was seen. Returns `None` if the lock has another holder, or none.
pub(crate) async fn break_lock(
    cx: &Context,
    name: &LockName,
    seen: &HeldBy,
    how: BreakMode,
) -> Result<Option<Eviction>> {
    if seen.waiting {
        return evict_waiter(cx, name, seen).await;
    }
    let space = seen.share.space();
    let slot = cx.keys.lock_slot(name);
    let key = cx.keys.of_name(space, name);
    let shares = cx.keys.shares(space, name);
    let Some(holder) = seen.holder else {
        let text = format!(
            "\"{name}\" is held by another program and cannot be broken from here; if it is no longer needed, \
             delete the key {key:?}"
        );
        return Err(Error::refused(ErrorKind::Denied, text));
    };
    let replacement = match how {
        BreakMode::Revoke => holder_prefix(Holder::fresh()),
        BreakMode::Now => String::new(),
    };
    let call = |counter: &Counter| {
        let keys = &[&key, &counter.key, &shares][..if seen.share.is_exclusive() { 2 } else { 3 }];
        let arguments = (holder_prefix(holder), &replacement, counter.known, counter.may_be_new, MAX_TOKEN_LEAD);
        Call::new(&script::BREAK, slot, keys, arguments)
    };
    let (reply, realm_id) = run_with_realm(cx, slot, &call, None).await?;
    match status(&reply.value) {
        Some("other") => Ok(None),
        Some("endless") => {
            let text = format!(
                "\"{name}\" has no expiry (another client removed it), so revoking it would block it forever; \
                 free it with `--now` (`BreakMode::Now`)"
            );
            Err(Error::refused(ErrorKind::Denied, text))
        }
        Some("broken") => {
            let (_, token, raised, value, pttl): (String, u64, bool, Vec<u8>, i64) = reply.parse()?;
            warn_if_raised(raised, name, token);
            if how == BreakMode::Now {
                // A separate call, so that an absent queue does not delay the break in a migrating slot. If it
                // fails, the waiters retry within a second.
                let wake = Call::new(&script::WAKE, slot, &[&key, &cx.keys.queue(space, name)], NO_ARGUMENTS);
                let _ = async { cx.client()?.run_splittable(wake).await }.await;
            }
            let remaining = remaining_from_pttl(pttl);
            let evicted = LockValue::parse(&value).into_held_by(&realm_from_id(&realm_id), seen.share, remaining);
            let free_in = if how == BreakMode::Revoke { remaining.unwrap_or_default() } else { Duration::ZERO };
            Ok(Some(Eviction::new(evicted, Some(cx.tokens.record(&realm_id, slot, token)), free_in)))
        }
        _ => Err(reply.unexpected()),
    }
}

async fn evict_waiter(cx: &Context, name: &LockName, seen: &HeldBy) -> Result<Option<Eviction>> {
    let Some(holder) = seen.holder else { return Ok(None) };
    let space = seen.share.space();
    let keys = [cx.keys.of_name(space, name), cx.keys.queue(space, name), cx.keys.mark(space, name)];
    let call = Call::new(&script::EVICT, cx.keys.lock_slot(name), &keys, String::from(holder));
    let entry: Option<String> = cx.client()?.run(call).await?.parse()?;
    Ok(entry.map(|entry| Eviction::new(waiter(space, &entry), None, Duration::ZERO)))
}
