//! Requests for permits, and their release.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, HeldBy, LockName, Result, Share};

use crate::api::TxnOutcome;
use crate::backend::{Backend, Refusal};
use crate::claim_state::{Carrier, ClaimState, HeldKey, OwnSession};
use crate::client::CallKind;
use crate::holder_record::{encode_claim, encode_vacant, record_in};
use crate::kv::{KvOp, Pair, SEMAPHORE_FLAGS};
use crate::request::{created, delayed};
use crate::semaphore::{Addition, Semaphore};

/// Maximum number of looks at a semaphore in one call: each one that loses the race against another
/// client sees what that one has changed.
const MAX_LOOKS: usize = 8;
/// Poll interval of a waiter. The end of a holder's session changes nothing that a query waits for.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Retry interval after others were faster at every look.
const RACE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

impl Backend {
    /// Asks for a permit; `None` if the claim's session turned out to be gone.
    pub(crate) async fn try_permit(
        self: &Arc<Self>,
        claim: &Claim,
        state: &ClaimState,
        permits: NonZeroU32,
    ) -> Result<Option<Attempt>> {
        let mut own = state.own_session();
        if own.is_some() && self.carrier(claim, state).await?.is_none() {
            return Ok(None);
        }
        for _ in 0..MAX_LOOKS {
            let semaphore = Semaphore::read(&self.client, &self.layout, CallKind::Request, claim.name()).await?;
            if let Some(own) = &own
                && let Some(pair) = semaphore.live().find(|pair| pair.session == own.id)
            {
                let held = HeldKey { create_index: pair.create_index, modify_index: pair.modify_index };
                return Ok(Some(self.granted(claim, &Carrier::Own(own.clone()), held)));
            }
            if !semaphore.admits(permits.get()) {
                self.discard_own_session(state).await;
                return Ok(Some(Attempt::Held(self.permits_held(&semaphore).await?)));
            }
            if own.is_none() {
                self.carrier(claim, state).await?;
                own = state.own_session();
            }
            let Some(session) = &own else { return Ok(None) };
            match self.take_permit(claim, &semaphore, session, permits).await? {
                Ok(held) => return Ok(Some(self.granted(claim, &Carrier::Own(session.clone()), held))),
                Err(Refusal::SessionGone) => return Ok(None),
                Err(Refusal::Delayed) => {
                    self.discard_own_session(state).await;
                    return Ok(Some(Attempt::Held(delayed())));
                }
                Err(Refusal::Changed) => {}
            }
        }
        self.discard_own_session(state).await;
        Ok(Some(Attempt::Held(Contention::new(HeldBy::default(), RACE_RETRY_INTERVAL))))
    }

    /// Takes a permit in one step, if the semaphore is as it was seen.
    async fn take_permit(
        &self,
        claim: &Claim,
        semaphore: &Semaphore,
        session: &OwnSession,
        permits: NonZeroU32,
    ) -> Result<Result<HeldKey, Refusal>> {
        let key = self.layout.permit_key(claim.name(), &session.id);
        let Addition { mut ops, is_complete } = semaphore.add(&session.id, permits.get());
        if !is_complete {
            return Ok(Err(self.take(ops).await?.err().unwrap_or(Refusal::Changed)));
        }
        ops.push(KvOp::lock(&key, &session.id, &encode_claim(claim, &session.id), SEMAPHORE_FLAGS));
        match self.take(ops).await? {
            Ok(pairs) => created(&pairs, &key).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    async fn permits_held(&self, semaphore: &Semaphore) -> Result<Contention> {
        let by = match semaphore.live().next() {
            Some(pair) => self.permit_holder(semaphore, pair).await?.unwrap_or_default(),
            None => HeldBy::default(),
        };
        Ok(Contention::new(by, POLL_INTERVAL).with_version(semaphore.index))
    }

    /// The holder of a permit.
    pub(crate) async fn permit_holder(&self, semaphore: &Semaphore, pair: &Pair) -> Result<Option<HeldBy>> {
        let by = self.holder_of(pair).await?;
        Ok(by.map(|mut by| {
            let limit = NonZeroU32::new(semaphore.limit_of(pair)).unwrap_or(NonZeroU32::MIN);
            by.share = Share::Permit(limit);
            by
        }))
    }

    /// Gives up the claim's permit; false if it has none.
    pub(crate) async fn release_permit(
        &self,
        claim: &Claim,
        carrier: &Carrier,
        blocker: Option<&OwnSession>,
    ) -> Result<bool> {
        for _ in 0..MAX_LOOKS {
            let semaphore = Semaphore::read(&self.client, &self.layout, CallKind::Release, claim.name()).await?;
            let Some(own) = semaphore.live().find(|pair| pair.session == carrier.id()) else { return Ok(false) };
            if self.replace_permit(claim.name(), &semaphore, own, blocker).await?.is_some() {
                return Ok(true);
            }
        }
        // Without the document, which the next holder corrects: its key alone makes it a holder.
        let key = self.layout.permit_key(claim.name(), carrier.id());
        let ops = [KvOp::check_session(&key, carrier.id()), KvOp::delete(&key)];
        let released = self.client.transact(CallKind::Release, "releasing a permit", &ops, false).await?;
        Ok(matches!(released, TxnOutcome::Applied(_)))
    }

    /// Removes a holder, or puts a session in its place that blocks it. One step.
    ///
    /// Returns the index of the change; `None` if the semaphore was changed since it was seen.
    pub(crate) async fn replace_permit(
        &self,
        name: &LockName,
        semaphore: &Semaphore,
        holder: &Pair,
        blocker: Option<&OwnSession>,
    ) -> Result<Option<u64>> {
        let mut ops = vec![KvOp::check_session(&holder.key, &holder.session), KvOp::delete(&holder.key)];
        if let Some(blocker) = blocker {
            let value = encode_vacant(record_in(holder).as_ref(), &blocker.id);
            let key = self.layout.permit_key(name, &blocker.id);
            ops.push(KvOp::lock(&key, &blocker.id, &value, SEMAPHORE_FLAGS));
        }
        ops.extend(semaphore.replace(&holder.session, blocker.map(|blocker| blocker.id.as_str())));
        match self.client.transact(CallKind::Release, "releasing a permit", &ops, false).await? {
            TxnOutcome::Applied(pairs) => Ok(pairs.iter().map(|pair| pair.modify_index).max()),
            TxnOutcome::Refused(_) => Ok(None),
        }
    }
}
