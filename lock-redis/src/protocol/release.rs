//! Releasing a lease, or withdrawing a waiter.
//!
//! After a lost reply the client does not know the claim's state, so the script handles each of them:
//!
//! | state | what the script does |
//! |---|---|
//! | holding | deletes the lease, [passes](super::passing) the lock on, or leaves a vacancy that lasts for `linger` |
//! | waiting | deletes the claim's queue entry, ask and mark |
//! | in doubt: a request may still arrive | also writes a tombstone, which rejects that request |
//!
//! Invariants:
//!
//! 1. The script ends a lease only if the claim owns it, so a late or repeated release cannot affect another holder.
//! 2. A claim is recorded as withdrawn before its tombstone is sent. Otherwise a concurrent request would attribute the
//!    tombstone to an earlier claim, and bypass it.
//! 3. A claim's doubt is cleared only after the server has confirmed the tombstone.

use std::time::Duration;

use lock_core::kit::Submission;
use lock_core::{Claim, Holder, ReleaseOutcome, Result};
use redis::Value;

use super::Context;
use super::batch::Op;
use super::claim::{is_plain, state, tombstone_id};
use crate::layout::record::{millis, owner, tombstone_ttl_ms};
use crate::layout::script::{self, Call};

/// The last key that [`general_call`] passes to its script. Each value is the number of keys up to that one.
#[derive(Clone, Copy)]
enum LastKey {
    Lock = 1,
    Shares = 2,
    Queue = 4,
    Tombstone = 5,
}

/// Releases a lease or a queue entry, and keeps the name blocked for `linger`. If a request of the claim may still
/// arrive, this leaves a tombstone that rejects it.
pub(crate) async fn release(
    cx: &Context,
    claim: &Claim,
    linger: Duration,
    may_arrive_late: bool,
) -> Result<ReleaseOutcome> {
    if may_arrive_late {
        state(claim).is_withdrawn = true;
    }
    let slot = cx.keys.lock_slot(claim.name());
    let batchers = cx.batchers.get()?;
    let can_batch = linger.is_zero() && is_plain(claim);
    // There is no reply if a slot migration kept the script from running.
    let reply = if can_batch {
        let call = || plain_call(cx, claim, slot, may_arrive_late);
        let op = if may_arrive_late { Op::Withdraw } else { Op::Release };
        match batchers.submit(slot, op, claim).await? {
            Submission::Alone(_permit) => batchers.client.run_limited(call(), None).await?,
            Submission::Batched(Some((reply, _))) => Some(reply),
            Submission::Batched(None) => batchers.client.run_splittable(call()).await?,
        }
    } else {
        let last_key = if may_arrive_late { LastKey::Tombstone } else { LastKey::Queue };
        let call = general_call(cx, claim, linger, last_key);
        batchers.client.run_splittable(call).await?
    };
    let was_held = match &reply {
        Some(reply) => reply.flag()?,
        None => Box::pin(release_in_migration(cx, claim, linger)).await?,
    };
    let has_tombstone = may_arrive_late && reply.is_some();
    if has_tombstone {
        claim.clear_doubt();
    }
    Ok(if was_held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
}

/// The call that releases a claim that has neither a share nor a mark.
fn plain_call(cx: &Context, claim: &Claim, slot: u16, may_arrive_late: bool) -> Call {
    let key = cx.keys.of_claim(claim);
    let queue = cx.keys.queue_of(claim);
    let entry = cx.queue.entry_to_delete(claim);
    let counter = cx.tokens.counter(&cx.keys, slot).key;
    if !may_arrive_late {
        return Call::new(&script::RELEASE, slot, &[key, queue, counter], (owner(claim), entry));
    }
    let keys = [key, queue, counter, cx.keys.tombstone(slot, tombstone_id(claim))];
    Call::new(&script::RELEASE, slot, &keys, (owner(claim), entry, tombstone_ttl_ms(claim)))
}

/// The call that releases a lease of any share. The keys after `last_key` are omitted.
fn general_call(cx: &Context, claim: &Claim, linger: Duration, last_key: LastKey) -> Call {
    let slot = cx.keys.lock_slot(claim.name());
    let space = claim.share().space();
    let name = claim.name();
    let shares = cx.keys.shares(space, name);
    let mark = cx.keys.mark(space, name);
    let lock = cx.keys.of_claim(claim);
    let queue = cx.keys.queue_of(claim);
    let tombstone = cx.keys.tombstone(slot, tombstone_id(claim));
    let keys = [lock, shares, mark, queue, tombstone];
    let key_count = last_key as usize;
    // A vacancy gets a random holder, so that no claim can renew or release it.
    let vacant = if linger.is_zero() { String::new() } else { Holder::fresh().into() };
    let arguments = (owner(claim), vacant, millis(linger), tombstone_ttl_ms(claim), cx.queue.entry_to_delete(claim));
    Call::new(&script::RELEASE_SHARE, slot, &keys[..key_count], arguments)
}

/// Releases with only the keys that exist, since a migrating slot refuses a call that names an absent one.
/// A mark or a queue entry is left to expire, and without a tombstone the claim stays in doubt. If that entry has
/// just asked for the lock, a release may still pass it one, which then blocks the name for its TTL.
async fn release_in_migration(cx: &Context, claim: &Claim, linger: Duration) -> Result<bool> {
    const NEEDS_SHARES: i64 = -1;
    let client = cx.client()?;
    let reply = client.run(general_call(cx, claim, linger, LastKey::Lock)).await?;
    match reply.value {
        Value::Int(NEEDS_SHARES) if claim.may_be_shared() => {
            client.run(general_call(cx, claim, linger, LastKey::Shares)).await?.flag()
        }
        Value::Int(NEEDS_SHARES) => Ok(false),
        _ => reply.flag(),
    }
}

#[cfg(test)]
mod tests {
    use lock_core::{Attempt, ErrorKind, LockName, LockStore as _};
    use lock_testkit::RedisServer;

    use super::*;
    use crate::{RedisConfig, RedisStore};

    #[tokio::test]
    async fn tombstone_rejects_only_its_own_claim() {
        let server = RedisServer::start(&[]);
        let url = format!("{}?connect_timeout=30s&response_timeout=30s", server.url());
        let store = RedisStore::connect(RedisConfig::from_url(&url.parse().unwrap()).unwrap()).await.unwrap();
        let first = Claim::new(LockName::new("job").unwrap(), Duration::from_secs(600));
        release(&store.cx, &first, Duration::ZERO, true).await.unwrap();
        assert_eq!(store.request(&first).await.unwrap_err().kind(), ErrorKind::Closed);

        let second = first.for_member(false);
        assert!(matches!(store.request(&second).await, Ok(Attempt::Granted(_))));
        assert_eq!(store.request(&first).await.unwrap_err().kind(), ErrorKind::Closed, "beside a newer lease");
        assert_eq!(release(&store.cx, &second, Duration::ZERO, true).await.unwrap(), ReleaseOutcome::Held);
        assert_eq!(store.request(&second).await.unwrap_err().kind(), ErrorKind::Closed);
    }
}
