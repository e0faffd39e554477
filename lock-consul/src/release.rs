//! Releases, and names that stay blocked after them.

use std::time::Duration;

use lock_core::{Claim, ReleaseOutcome, Result, Share, runtime};

use crate::api::TxnOutcome;
use crate::backend::Backend;
use crate::claim_state::{Carrier, ClaimState, OwnSession};
use crate::client::CallKind;
use crate::holder_record::{encode_vacant, record_in};
use crate::kv::{KvOp, LOCK_FLAGS, Pair};
use crate::request::{created, is_own};

impl Backend {
    pub(crate) async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let state = ClaimState::of(claim);
        state.set_released(true);
        let Some(carrier) = state.carrier() else { return Ok(ReleaseOutcome::NotHeld) };
        if state.is_in_flight() {
            Box::pin(self.withdraw_takes(state, &carrier)).await?;
        }
        let blocker = match linger.is_zero() || state.held().is_none() {
            true => None,
            false => Some(self.open_blocking_session(linger).await?),
        };
        let released = match claim.share() {
            Share::Permit(_) => self.release_permit(claim, &carrier, blocker.as_ref()).await,
            _ => self.release_lock(claim, state, &carrier, blocker.as_ref()).await,
        };
        if let Some(blocker) = blocker {
            match &released {
                Ok(false) => self.client.destroy_session(&blocker.id).await,
                // After a lost reply it may block the name, as it should.
                _ => self.end_later(claim, blocker, linger),
            }
        }
        let was_held = released?;
        state.set_held(None);
        // Its key went first: the end of a session that has one begins a lock-delay.
        if let Carrier::Own(own) = &carrier {
            self.client.destroy_session(&own.id).await;
        }
        Ok(if was_held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
    }

    /// Gives up the claim's key; false if it has none.
    async fn release_lock(
        &self,
        claim: &Claim,
        state: &ClaimState,
        carrier: &Carrier,
        blocker: Option<&OwnSession>,
    ) -> Result<bool> {
        if state.held().is_none() && !state.may_be_written() && !claim.is_in_doubt() {
            return Ok(false);
        }
        let key = self.layout.lock_key(claim.name());
        if let Some(held) = state.held()
            && blocker.is_none()
            && self.delete_lock(&key, held.modify_index).await?
        {
            return Ok(true);
        }
        // Its index is unknown, or a value was published since.
        let pair = self.client.read_key(CallKind::Release, &key).await?;
        match blocker {
            _ if !is_own(&pair, claim, carrier) => Ok(false),
            None => self.delete_lock(&key, pair.modify_index).await,
            Some(blocker) => Ok(self.block_lock(&pair, blocker).await?.is_some()),
        }
    }

    /// Deletes the key of a lock, if it was last changed at this index.
    pub(crate) async fn delete_lock(&self, key: &str, index: u64) -> Result<bool> {
        let ops = [KvOp::check_index(key, index), KvOp::delete(key)];
        Ok(matches!(self.releases.transact(&ops).await?, TxnOutcome::Applied(_)))
    }

    /// Gives the key of a lock, if it is unchanged, to a session that blocks it. The index of that
    /// change; `None` if the key was changed.
    pub(crate) async fn block_lock(&self, last: &Pair, blocker: &OwnSession) -> Result<Option<u64>> {
        let (key, value) = (&last.key, encode_vacant(record_in(last).as_ref(), &blocker.id));
        let ops = [
            KvOp::check_index(key, last.modify_index),
            KvOp::delete(key),
            KvOp::lock(key, &blocker.id, &value, LOCK_FLAGS),
        ];
        match self.client.transact(CallKind::Release, "blocking a name", &ops, false).await? {
            TxnOutcome::Applied(pairs) => Ok(Some(created(&pairs, key)?.modify_index)),
            TxnOutcome::Refused(_) => Ok(None),
        }
    }

    /// Ends a session that blocks a name when its time is over. If this process ends before, Consul
    /// ends the session, after up to twice its TTL.
    fn end_later(&self, claim: &Claim, blocker: OwnSession, time: Duration) {
        let (client, clock) = (self.client.clone(), self.clock.clone());
        let key = match claim.share() {
            Share::Permit(_) => self.layout.permit_key(claim.name(), &blocker.id),
            _ => self.layout.lock_key(claim.name()),
        };
        let has_delay = !self.needed_delay(time).is_zero();
        let end = async move {
            clock.sleep_until(clock.now().after(time)).await;
            if has_delay {
                // If this fails, the name is free only after the lock-delay.
                let ops = [KvOp::check_session(&key, &blocker.id), KvOp::delete(&key)];
                drop(client.transact(CallKind::Release, "unblocking a name", &ops, true).await);
            }
            client.destroy_session(&blocker.id).await;
        };
        match runtime::background() {
            Ok(background) => drop(background.spawn(end)),
            Err(error) => tracing::debug!(%error, "the name stays blocked until its Consul session expires"),
        }
    }
}
