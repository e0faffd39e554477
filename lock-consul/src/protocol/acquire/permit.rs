//! Requests for permits, and their release.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, HeldBy, LockName, Result, Share};

use crate::client::CallKind;
use crate::client::api::TxnOutcome;
use crate::layout::hold::Hold;
use crate::layout::kv::{KvOp, Pair, SEMAPHORE_FLAGS};
use crate::layout::record::{Blocker, encode_claim, encode_vacant, hold_in, record_in};
use crate::layout::semaphore::{Addition, Semaphore};
use crate::protocol::acquire::{created, delayed};
use crate::protocol::claim::{Carrier, ClaimState, HeldKey, OwnSession};
use crate::protocol::races::Races;
use crate::protocol::{Backend, Refusal};

/// Number of lost races after which a release without a hold leaves the document to the next holder.
const MAX_LOOKS: usize = 8;
/// Poll interval of a waiter. The end of a holder's session changes nothing that a query waits for.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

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
        let mut races = Races::new();
        loop {
            let semaphore = self.read_semaphore(claim.name()).await?;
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
            if let Err(error) = races.lost(claim.name()).await {
                self.discard_own_session(state).await;
                return Err(error);
            }
        }
    }

    /// Reads a semaphore, after ending the holds that are over.
    pub(crate) async fn read_semaphore(&self, name: &LockName) -> Result<Semaphore> {
        let semaphore = Semaphore::read(&self.client, &self.layout, CallKind::Request, name).await?;
        self.without_ended_holds(name, semaphore).await
    }

    pub(crate) async fn without_ended_holds(&self, name: &LockName, semaphore: Semaphore) -> Result<Semaphore> {
        let live = semaphore.live().collect();
        match self.end_holds(live).await? {
            true => Semaphore::read(&self.client, &self.layout, CallKind::Request, name).await,
            false => Ok(semaphore),
        }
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
        let retry_after =
            semaphore.live().filter_map(hold_in).map(Hold::retry_after).fold(POLL_INTERVAL, Duration::min);
        Ok(Contention::new(by, retry_after).with_version(semaphore.index))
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
    pub(crate) async fn release_permit<'a>(
        &self,
        claim: &Claim,
        carrier: &Carrier,
        blocker: impl Fn() -> Option<&'a Blocker>,
    ) -> Result<bool> {
        let (mut races, mut looks) = (Races::new(), 0);
        // A blocker counts only if the document lists it.
        while looks < MAX_LOOKS || blocker().is_some() {
            looks += 1;
            let semaphore = Semaphore::read(&self.client, &self.layout, CallKind::Release, claim.name()).await?;
            let Some(own) = semaphore.live().find(|pair| pair.session == carrier.id()) else { return Ok(false) };
            if self.replace_permit(claim.name(), &semaphore, own, blocker()).await?.is_some() {
                return Ok(true);
            }
            if blocker().is_some() {
                races.lost(claim.name()).await?;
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
        blocker: Option<&Blocker>,
    ) -> Result<Option<u64>> {
        let mut ops = vec![KvOp::check_index(&holder.key, holder.modify_index), KvOp::delete(&holder.key)];
        if let Some(blocker) = blocker {
            let value = encode_vacant(record_in(holder).as_ref(), blocker);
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
