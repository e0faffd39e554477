//! Releases.

use std::time::Duration;

use lock_core::kit::Submission;
use lock_core::{Claim, Holder, ReleaseOutcome, Result};
use redis::Value;

use super::Context;
use super::batch::Op;
use super::claim::{is_plain, state, tombstone_id};
use crate::layout::record::{millis, owner, tombstone_ttl_ms};
use crate::layout::script::{self, Call};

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
    let (slot, batchers) = (cx.keys.lock_slot(claim.name()), cx.batchers.get()?);
    let reply = if linger.is_zero() && is_plain(claim) {
        let call = || {
            let (key, queue, entry) =
                (cx.keys.of_claim(claim), cx.keys.queue_of(claim), cx.queue.entry_to_delete(claim));
            if !may_arrive_late {
                return Call::new(&script::RELEASE, slot, &[key, queue], (owner(claim), entry));
            }
            let keys = [key, queue, cx.keys.tombstone(slot, tombstone_id(claim))];
            Call::new(&script::RELEASE, slot, &keys, (owner(claim), entry, tombstone_ttl_ms(claim)))
        };
        match batchers.submit(slot, if may_arrive_late { Op::Withdraw } else { Op::Release }, claim).await? {
            Submission::Alone(_permit) => batchers.client.run_limited(call(), None).await?,
            Submission::Batched(Some((reply, _))) => Some(reply),
            Submission::Batched(None) => Box::pin(batchers.client.run_splittable(call())).await?,
        }
    } else {
        let call = general_call(cx, claim, linger, if may_arrive_late { 5 } else { 4 });
        Box::pin(batchers.client.run_splittable(call)).await?
    };
    let was_held = match &reply {
        Some(reply) => reply.flag()?,
        None => Box::pin(release_in_migration(cx, claim, linger)).await?,
    };
    if may_arrive_late && reply.is_some() {
        claim.clear_doubt();
    }
    Ok(if was_held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
}

/// The call that releases a lease of any share, with the first `key_count` of its five keys.
fn general_call(cx: &Context, claim: &Claim, linger: Duration, key_count: usize) -> Call {
    let (slot, space, name) = (cx.keys.lock_slot(claim.name()), claim.share().space(), claim.name());
    let (shares, mark) = (cx.keys.shares(space, name), cx.keys.mark(space, name));
    let keys =
        [cx.keys.of_claim(claim), shares, mark, cx.keys.queue_of(claim), cx.keys.tombstone(slot, tombstone_id(claim))];
    let vacant = if linger.is_zero() { String::new() } else { Holder::fresh().into() };
    let arguments = (owner(claim), vacant, millis(linger), tombstone_ttl_ms(claim), cx.queue.entry_to_delete(claim));
    Call::new(&script::RELEASE_SHARE, slot, &keys[..key_count], arguments)
}

/// Releases with only the keys that exist, since a migrating slot refuses a call that names an absent one.
/// A mark or a queue entry is left to expire, and without a tombstone the claim stays in doubt.
async fn release_in_migration(cx: &Context, claim: &Claim, linger: Duration) -> Result<bool> {
    const NEEDS_SHARES: i64 = -1;
    let client = cx.client()?;
    let reply = client.run(general_call(cx, claim, linger, 1)).await?;
    match reply.value {
        Value::Int(NEEDS_SHARES) if claim.may_be_shared() => {
            client.run(general_call(cx, claim, linger, 2)).await?.flag()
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
