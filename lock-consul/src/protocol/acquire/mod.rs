//! Requests for locks, and waiting for them.

pub(crate) mod permit;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use lock_core::{
    Attempt, Claim, Contention, Effect, Error, ErrorKind, FencingToken, HeldBy, Lease, LossReason, Result, Retention,
    Share,
};

use crate::client::watch::SeenKey;
use crate::client::with_effect;
use crate::layout::kv::{KvOp, LOCK_FLAGS, Pair};
use crate::layout::record::{encode_claim, hold_in, record_in};
use crate::protocol::claim::{Carrier, ClaimState, HeldKey};
use crate::protocol::{Backend, Refusal};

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
                Share::Permit(permits) => Box::pin(self.try_permit(claim, state, permits)).await,
                _ => self.try_lock(claim, state).await,
            };
            // An earlier step may have taken the key.
            let effect = if state.may_be_written() { Effect::Unknown } else { Effect::None };
            match attempt.map_err(|error| with_effect(error, effect))? {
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
        let seen = SeenKey { key, modify_index: held.version, query_index: held.version };
        self.watches.wait_for_change(seen, held.retry_after).await
    }

    /// Asks for a lock once; `None` if the claim's session turned out to be gone.
    async fn try_lock(self: &Arc<Self>, claim: &Claim, state: &ClaimState) -> Result<Option<Attempt>> {
        let key = self.layout.lock_key(claim.name());
        let mut seen = None;
        if self.needs_own_session(claim) && state.carrier().is_none() {
            // Before a session is opened, so that a request for a held lock writes nothing.
            let pair = Box::pin(self.read_lock(&key)).await?;
            if pair.is_held() {
                return self.held(&pair).await.map(Some);
            }
            seen = Some(pair);
        }
        let Some(carrier) = self.carrier(claim, state).await? else { return Ok(None) };
        for _ in 0..2 {
            let taken = self.take_lock(claim, state, &carrier, &key, seen.as_ref()).await?;
            match taken {
                Ok(created) => return Ok(Some(self.granted(claim, &carrier, created))),
                Err(Refusal::SessionGone) => return Ok(None),
                Err(Refusal::Delayed) => {
                    self.discard_own_session(state).await;
                    // A hold that outlived its agent lasts longer than the delay.
                    let pair = Box::pin(self.read_lock(&key)).await?;
                    return Ok(Some(if pair.is_held() { self.held(&pair).await? } else { Attempt::Held(delayed()) }));
                }
                Err(Refusal::Changed) => {}
            }
            let pair = Box::pin(self.read_lock(&key)).await?;
            if is_own(&pair, claim, &carrier) {
                let held = HeldKey { create_index: pair.create_index, modify_index: pair.modify_index };
                return Ok(Some(self.granted(claim, &carrier, held)));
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
            Some(_) => return Err(not_a_lock(key)),
        };
        ops.push(KvOp::lock(key, carrier.id(), &value, LOCK_FLAGS));
        let checks = self.neighbour_checks.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        let neighbour = checks.is_ok().then(|| self.layout.semaphore_key(claim.name()));
        ops.extend(neighbour.as_deref().map(KvOp::get));
        let pairs = match self.take_once(state, carrier, ops).await? {
            Ok(pairs) => pairs,
            Err(refusal) => return Ok(Err(refusal)),
        };
        if let Some(pair) = pairs.iter().rev().find(|pair| Some(&pair.key) == neighbour.as_ref()) {
            self.warn_of_consul_lock(claim, pair);
        }
        created(&pairs, key).map(Ok)
    }

    /// Warns once if `pair`, the key that `consul lock` uses for the claim's name, is locked.
    fn warn_of_consul_lock(&self, claim: &Claim, pair: &Pair) {
        if pair.is_held() && pair.flags == LOCK_FLAGS && pair.value.is_empty() {
            self.neighbour_checks.store(0, Relaxed);
            let (name, key) = (claim.name(), &pair.key);
            tracing::warn!(
                target: lock_core::kit::MISTAKE_TARGET,
                "`consul lock` holds {key}, which does not exclude \"{name}\"; lock \"{name}/.lock\" instead"
            );
        }
    }

    /// Runs a transaction that takes a claim's key. Once it is answered, no copy of it can be applied.
    ///
    /// The conditions of a copy that an agent delayed hold again after the release, and a shared session
    /// outlives the claim. So the transaction also requires that the claim's withdrawal key is absent.
    async fn take_once(
        &self,
        state: &ClaimState,
        carrier: &Carrier,
        mut ops: Vec<KvOp>,
    ) -> Result<Result<Vec<Pair>, Refusal>> {
        if let Carrier::Shared(shared) = carrier {
            ops.push(KvOp::check_absent(&self.layout.withdrawal_key(&shared.id, state.withdrawal_number())));
        }
        state.set_written(true);
        let (was_in_flight, lost_calls) = (state.set_in_flight(true), self.client.lost_calls());
        let taken = self.take(ops).await;
        let is_unknown = taken.as_ref().is_err_and(Error::may_have_taken_effect);
        if !was_in_flight && !is_unknown && lost_calls == self.client.lost_calls() {
            state.set_in_flight(false);
            state.set_written(matches!(taken, Ok(Ok(_))));
            return taken;
        }
        let taken = taken?;
        Box::pin(self.withdraw_takes(state, carrier)).await?;
        // A copy may have been applied before the withdrawal, so the caller must read the key.
        Ok(taken.map_err(|refusal| if refusal == Refusal::Delayed { Refusal::Changed } else { refusal }))
    }

    /// Makes the claim's unanswered transactions fail, whenever they arrive. The key that does so ends
    /// with the session. A dedicated session needs none, since it ends with its claim.
    pub(crate) async fn withdraw_takes(&self, state: &ClaimState, carrier: &Carrier) -> Result<()> {
        if let Carrier::Shared(shared) = carrier {
            let key = self.layout.withdrawal_key(&shared.id, state.withdrawal_number());
            // It is refused only if the session has ended, which makes them fail too.
            self.releases.transact(&[KvOp::lock(&key, &shared.id, b"", 0)]).await?;
            shared.count_withdrawal();
        }
        state.set_withdrawn();
        Ok(())
    }

    /// True for a claim that shares its session with no other. A value that it publishes leaves no room
    /// for its record.
    fn needs_own_session(&self, claim: &Claim) -> bool {
        claim.is_fixed()
            || claim.value().is_some()
            || matches!(claim.share(), Share::Permit(_))
            || !self.shares_sessions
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
            _ if self.needs_own_session(claim) => Carrier::Own(Box::pin(self.open_own_session(claim)).await?),
            _ => Carrier::Shared(self.sessions.for_claim(self, claim).await?),
        };
        state.set_carrier(Some(carrier.clone()));
        if let Carrier::Shared(shared) = &carrier {
            shared.carry(claim, &self.layout.lock_key(claim.name()));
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
    pub(crate) fn granted(&self, claim: &Claim, carrier: &Carrier, held: HeldKey) -> Attempt {
        let state = ClaimState::of(claim);
        state.set_held(Some(held));
        if !claim.is_fixed() {
            state.keep_alive(self.keep_alive.hold());
        }
        let token = Some(FencingToken::new(self.realm(), held.create_index));
        // Consul answers when a majority has the write on its disks.
        Attempt::Granted(match carrier {
            Carrier::Shared(shared) => Lease::on_session(shared.session.clone(), token, Retention::Complete),
            Carrier::Own(own) => Lease::new(own.ttl, token, Retention::Complete),
        })
    }

    async fn held(&self, pair: &Pair) -> Result<Attempt> {
        let by = self.holder_of(pair).await?.unwrap_or_default();
        let retry_after = hold_in(pair).map_or(POLL_INTERVAL, |hold| hold.retry_after().min(POLL_INTERVAL));
        Ok(Attempt::Held(Contention::new(by, retry_after).with_version(pair.modify_index)))
    }
}

/// The contention with a lock-delay: nobody holds the name, and Consul keeps it blocked.
pub(crate) fn delayed() -> Contention {
    let mut by = HeldBy::default();
    by.vacant = true;
    Contention::new(by, DELAY_POLL_INTERVAL)
}

/// The error for a key with the data of another program.
pub(crate) fn not_a_lock(key: &str) -> Error {
    Error::invalid_config(format!("the Consul key {key} is in use for something other than a lock"))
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

/// Consul has ended the claim's session with all its keys.
fn forget_session(state: &ClaimState) {
    if let Some(Carrier::Shared(shared)) = state.carrier() {
        shared.session.end(LossReason::SessionEnded);
    }
    state.set_carrier(None);
    state.set_held(None);
}
