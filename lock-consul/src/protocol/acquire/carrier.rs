//! The session of a request, and the lease that is granted on it.
//!
//! Waiting does not renew a session. So a waiter can be granted just before its session expires. If Consul is
//! unreachable at that moment, the work starts with a nearly expired lease, and is cancelled with `Lost` unless a
//! renewal succeeds in time. If the session expires just as the lock is granted at the wait limit, the call fails as in
//! an outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lock_core::{Attempt, Claim, Error, ErrorExt as _, Lease, Result, Retention, Space};

use crate::layout::kv::{KvOp, Pair};
use crate::layout::record::encode_claim;
use crate::protocol::claim::{Carrier, carrier_of, state};
use crate::protocol::{Context, queue};

/// Returns true if the claim cannot share a session. A published value, for example, replaces the record that
/// distinguishes the claims of one session.
pub(super) fn needs_dedicated(cx: &Context, claim: &Claim) -> bool {
    claim.is_fixed() || claim.value().is_some() || claim.share().space() == Space::Permits || !cx.shares_sessions
}

/// Returns the session of the claim's last request, or a new one. A dedicated session is renewed first, and the
/// result is `None` if it has ended.
pub(super) async fn open(cx: &Arc<Context>, claim: &Claim) -> Result<Option<Carrier>> {
    let carrier = match carrier_of(claim) {
        Some(Carrier::Shared(shared)) if shared.session.is_valid() => Carrier::Shared(shared),
        Some(Carrier::Dedicated(id)) => {
            let is_alive = cx.client.renew_session(&id).await?;
            if !is_alive {
                return Ok(None);
            }
            Carrier::Dedicated(id)
        }
        _ if needs_dedicated(cx, claim) => {
            let name = String::from_utf8_lossy(&encode_claim(claim, "")).into_owned();
            let ttl = cx.ttl_range.fit(claim.ttl());
            let id = Box::pin(cx.open_lease_session(name, ttl)).await?;
            Carrier::Dedicated(id)
        }
        _ => Carrier::Shared(cx.sessions.for_claim(cx, claim).await?),
    };
    state(claim).carrier = Some(carrier.clone());
    if let Carrier::Shared(shared) = &carrier {
        shared.carry(claim, &cx.keys.lock_key(claim.name()));
    }
    Ok(Some(carrier))
}

/// Ends the dedicated session of a claim that got no key.
pub(super) async fn discard(cx: &Context, claim: &Claim) {
    let dedicated = state(claim).carrier.take_if(|carrier| matches!(carrier, Carrier::Dedicated(_)));
    if let Some(carrier) = dedicated {
        cx.client.destroy_session(carrier.id()).await;
    }
}

/// The key that must be absent for the claim's transactions on a shared session.
pub(super) fn withdrawal_key(cx: &Context, claim: &Claim, session: &str) -> String {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let number = *state(claim).withdrawal.get_or_insert_with(|| NEXT.fetch_add(1, Ordering::Relaxed));
    cx.keys.withdrawal_key(session, number)
}

/// Makes the claim's unanswered transactions fail, whenever they arrive. The withdrawal key is deleted with the
/// session. A dedicated session needs no such key, since it ends with its claim.
pub(in crate::protocol) async fn withdraw(cx: &Context, claim: &Claim, carrier: &Carrier) -> Result<()> {
    if let Carrier::Shared(shared) = carrier {
        let key = withdrawal_key(cx, claim, &shared.id);
        // Consul refuses this only if the session has ended, and then the unanswered transactions fail too.
        _ = cx.releases.transact(&[KvOp::lock(&key, &shared.id, b"", 0)]).await?;
        shared.count_withdrawal();
    }
    let mut state = state(claim);
    // Later transactions check another key.
    state.withdrawal = None;
    state.is_in_flight = false;
    Ok(())
}

/// Finds the key that a transaction has created.
pub(super) fn created<'a>(pairs: &'a [Pair], key: &str) -> Result<&'a Pair> {
    pairs.iter().rfind(|pair| pair.key == key).ok_or_else(|| {
        let text = "cannot read the lock that Consul granted; the ACL token needs key:read as well as key:write";
        Error::unexpected_reply(text)
    })
}

/// Records that the claim holds this key, and returns its lease.
pub(super) fn granted(cx: &Context, claim: &Claim, carrier: &Carrier, pair: &Pair) -> Attempt {
    let kept_alive = if claim.is_fixed() { None } else { Some(cx.client.keep_alive()) };
    queue::note_grant(claim);
    let mut state = state(claim);
    state.held = Some(pair.modify_index);
    state.kept_alive = kept_alive;
    let token = cx.token(pair.create_index);
    // Consul answers once a majority has the write on disk.
    let retention = Retention::Complete;
    Attempt::Granted(match carrier {
        Carrier::Shared(shared) => Lease::on_session(shared.session.clone(), token, retention),
        Carrier::Dedicated(_) => Lease::new(cx.ttl_range.fit(claim.ttl()), token, retention),
    })
}
