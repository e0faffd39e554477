//! Requests for locks, and waiting for them.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Attempt, Claim, Contention, Error, ErrorKind, FencingToken, HeldBy, Lease, LossReason, Result, Retention, Share,
};

use crate::backend::{Backend, Refusal};
use crate::claim_state::{Carrier, ClaimState, HeldKey};
use crate::client::CallKind;
use crate::holder_record::{encode_claim, record_in};
use crate::kv::{KvOp, LOCK_FLAGS, Pair};
use crate::watches::SeenKey;

/// Poll interval of a waiter without a notification: the agent of its query may hang.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Poll interval during a lock-delay, whose end notifies nobody.
const DELAY_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Retry interval after others were faster twice.
const RACE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

impl Backend {
    pub(crate) async fn request(self: &Arc<Self>, claim: &Claim) -> Result<Attempt> {
        let state = ClaimState::of(claim);
        state.set_released(false);
        for _ in 0..2 {
            let attempt = match claim.share() {
                Share::Permit(permits) => Box::pin(self.try_permit(claim, state, permits)).await?,
                _ => self.try_lock(claim, state).await?,
            };
            match attempt {
                Some(attempt) => return Ok(attempt),
                None => forget_session(state),
            }
        }
        Err(Error::refused(ErrorKind::Unavailable, "Consul ended two consecutive sessions immediately"))
    }

    /// Waits until the lock may have become free.
    pub(crate) async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        if held.version == 0 {
            // There is no key to look at, such as during a lock-delay.
            return std::future::pending().await;
        }
        let key = match claim.share() {
            Share::Permit(_) => self.layout.semaphore_key(claim.name()),
            _ => self.layout.lock_key(claim.name()),
        };
        self.watches.wait_for_change(SeenKey { key, modify_index: held.version, query_index: held.version }).await
    }

    /// Asks for a lock once; `None` if the claim's session turned out to be gone.
    async fn try_lock(self: &Arc<Self>, claim: &Claim, state: &ClaimState) -> Result<Option<Attempt>> {
        let key = self.layout.lock_key(claim.name());
        let mut seen = None;
        if needs_own_session(claim) && state.carrier().is_none() {
            // Before a session is opened, so that a request for a held lock writes nothing.
            let pair = self.client.read_key(CallKind::Request, &key).await?;
            if pair.is_held() {
                return self.held(&pair).await.map(Some);
            }
            seen = Some(pair);
        }
        let Some(carrier) = self.carrier(claim, state).await? else { return Ok(None) };
        for _ in 0..2 {
            let taken = self.take_lock(claim, state, &carrier, &key, seen.as_ref()).await?;
            match taken {
                Ok(created) => return Ok(Some(self.granted(state, &carrier, created))),
                Err(Refusal::SessionGone) => return Ok(None),
                Err(Refusal::Delayed) => {
                    self.discard_own_session(state).await;
                    return Ok(Some(Attempt::Held(delayed())));
                }
                Err(Refusal::Changed) => {}
            }
            let pair = self.client.read_key(CallKind::Request, &key).await?;
            if is_own(&pair, claim, &carrier) {
                let held = HeldKey { create_index: pair.create_index, modify_index: pair.modify_index };
                return Ok(Some(self.granted(state, &carrier, held)));
            }
            if pair.is_held() && !is_left_behind(&pair, claim) {
                self.discard_own_session(state).await;
                return self.held(&pair).await.map(Some);
            }
            seen = Some(pair);
        }
        self.discard_own_session(state).await;
        Ok(Some(Attempt::Held(Contention::new(HeldBy::default(), RACE_RETRY_INTERVAL))))
    }

    /// Takes the key in one step, if it is as it was `seen`; a key that was not looked at must not
    /// exist.
    ///
    /// `lock` alone would not do: it succeeds for every claim on the session that has the key. A
    /// key that is left of an earlier holder is deleted first, so that the index at which the key
    /// was created is that of this grant.
    async fn take_lock(
        &self,
        claim: &Claim,
        state: &ClaimState,
        carrier: &Carrier,
        key: &str,
        seen: Option<&Pair>,
    ) -> Result<Result<HeldKey, Refusal>> {
        let value = match claim.value() {
            Some(value) => value.to_vec(),
            None => encode_claim(claim, carrier.id()),
        };
        let mut ops = match seen.filter(|pair| pair.exists()) {
            None => vec![KvOp::check_absent(key)],
            Some(pair) if pair.flags == LOCK_FLAGS => {
                vec![KvOp::check_index(key, pair.modify_index), KvOp::delete(key)]
            }
            Some(_) => {
                let text = format!("the Consul key {key} is in use for something other than a lock");
                return Err(Error::invalid_config(text));
            }
        };
        ops.push(KvOp::lock(key, carrier.id(), &value, LOCK_FLAGS));
        state.set_written(true);
        let taken = match self.take(ops).await? {
            Ok(pairs) => Ok(created(&pairs, key)?),
            Err(refusal) => Err(refusal),
        };
        state.set_written(taken.is_ok());
        Ok(taken)
    }

    /// The claim's session: that of its last request, renewed if it is its own, or a new one.
    /// `None` if its own session has ended.
    pub(crate) async fn carrier(self: &Arc<Self>, claim: &Claim, state: &ClaimState) -> Result<Option<Carrier>> {
        let carrier = match state.carrier() {
            Some(Carrier::Shared(shared)) if shared.session.is_valid() => Carrier::Shared(shared),
            Some(Carrier::Own(own)) => match Box::pin(self.client.renew_session(&own.id)).await? {
                true => Carrier::Own(own),
                false => return Ok(None),
            },
            _ if needs_own_session(claim) => Carrier::Own(Box::pin(self.open_own_session(claim)).await?),
            _ => Carrier::Shared(self.sessions.for_claim(self, claim).await?),
        };
        state.set_carrier(Some(carrier.clone()));
        if let Carrier::Shared(shared) = &carrier {
            // From here on the claim's key is no orphan.
            shared.session.carry(claim);
            shared.add_key(&self.layout.lock_key(claim.name()));
        }
        Ok(Some(carrier))
    }

    /// Ends the claim's own session, since it has no key. A shared one stays.
    pub(crate) async fn discard_own_session(&self, state: &ClaimState) {
        if let Some(own) = state.own_session() {
            state.set_carrier(None);
            self.client.destroy_session(&own.id).await;
        }
    }

    /// The lease of a claim that has its key.
    pub(crate) fn granted(&self, state: &ClaimState, carrier: &Carrier, held: HeldKey) -> Attempt {
        state.set_held(Some(held));
        let token = Some(FencingToken::new(self.realm(), held.create_index));
        // Consul answers when a majority has the write on its disks.
        Attempt::Granted(match carrier {
            Carrier::Shared(shared) => Lease::on_session(shared.session.clone(), token, Retention::Complete),
            Carrier::Own(own) => Lease::new(own.ttl, token, Retention::Complete),
        })
    }

    async fn held(&self, pair: &Pair) -> Result<Attempt> {
        let by = self.holder_of(pair).await?.unwrap_or_default();
        Ok(Attempt::Held(Contention::new(by, POLL_INTERVAL).with_version(pair.modify_index)))
    }
}

/// The contention with a lock-delay: nobody holds the name, and Consul keeps it blocked.
pub(crate) fn delayed() -> Contention {
    let mut by = HeldBy::default();
    by.vacant = true;
    Contention::new(by, DELAY_POLL_INTERVAL)
}

/// The key that a transaction has created.
pub(crate) fn created(pairs: &[Pair], key: &str) -> Result<HeldKey> {
    let pair = pairs.iter().rev().find(|pair| pair.key == key).ok_or_else(|| {
        let text = "cannot read the lock that Consul granted; the ACL token needs key:read as well as key:write";
        Error::unexpected_reply(text)
    })?;
    Ok(HeldKey { create_index: pair.create_index, modify_index: pair.modify_index })
}

/// True if this key is that of the claim, on this session. A session that carries many claims is
/// not enough: the value must name the holder.
pub(crate) fn is_own(pair: &Pair, claim: &Claim, carrier: &Carrier) -> bool {
    let names_holder = || record_in(pair).is_some_and(|record| record.holder == claim.holder() && !record.revoked);
    pair.is_held() && pair.session == carrier.id() && (matches!(carrier, Carrier::Own(_)) || names_holder())
}

/// True if an earlier session of this claim has the key: it is over for the holder, and Consul has
/// not ended it yet.
fn is_left_behind(pair: &Pair, claim: &Claim) -> bool {
    record_in(pair).is_some_and(|record| record.holder == claim.holder() && !record.revoked)
}

/// True for a claim that shares its session with no other. A value that it publishes leaves no room
/// for its record.
fn needs_own_session(claim: &Claim) -> bool {
    claim.is_fixed() || claim.value().is_some() || matches!(claim.share(), Share::Permit(_))
}

/// Consul has ended the claim's session with all its keys.
fn forget_session(state: &ClaimState) {
    if let Some(Carrier::Shared(shared)) = state.carrier() {
        shared.session.end(LossReason::SessionEnded);
    }
    state.set_carrier(None);
    state.set_held(None);
}
