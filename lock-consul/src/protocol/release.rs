//! Releases, and names that stay blocked after them.

use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, ReleaseOutcome, Result, Share};

use crate::client::CallKind;
use crate::client::api::TxnOutcome;
use crate::layout::kv::{KvOp, LOCK_FLAGS, Pair};
use crate::layout::record::{Blocker, encode_vacant, record_in};
use crate::protocol::Backend;
use crate::protocol::acquire::{created, is_own};
use crate::protocol::claim::{Carrier, ClaimState};

/// Maximum number of attempts to release a lock whose value is being changed.
const MAX_LOOKS: usize = 3;

impl Backend {
    pub(crate) async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let state = ClaimState::of(claim);
        state.set_released(true);
        let Some(carrier) = state.carrier() else { return Ok(ReleaseOutcome::NotHeld) };
        if state.is_in_flight() {
            Box::pin(self.withdraw_takes(state, &carrier)).await?;
        }
        let ends_at = self.clock.now().after(linger);
        let blocker = match linger.is_zero() || state.held().is_none() {
            true => None,
            false => Some(Box::pin(self.open_hold(linger)).await?),
        };
        // After the hold's end the blocker may have expired, and a plain release will do.
        let needed = || blocker.as_ref().filter(|_| self.clock.now() < ends_at);
        let released = match claim.share() {
            Share::Permit(_) => Box::pin(self.release_permit(claim, &carrier, needed)).await,
            _ => self.release_lock(claim, state, &carrier, needed).await,
        };
        if let Some(blocker) = blocker {
            match &released {
                Ok(false) => self.client.destroy_session(&blocker.id).await,
                // After a lost reply it may block the name, as it should.
                _ => self.end_later(claim, blocker, self.clock.until(ends_at)),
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
    async fn release_lock<'a>(
        &self,
        claim: &Claim,
        state: &ClaimState,
        carrier: &Carrier,
        blocker: impl Fn() -> Option<&'a Blocker>,
    ) -> Result<bool> {
        if state.held().is_none() && !state.may_be_written() && !claim.is_in_doubt() {
            return Ok(false);
        }
        let key = self.layout.lock_key(claim.name());
        if let Some(held) = state.held()
            && blocker().is_none()
            && self.delete_lock(&key, held.modify_index).await?
        {
            return Ok(true);
        }
        // Its index is unknown, or a value was published since.
        for _ in 0..MAX_LOOKS {
            let pair = self.client.read_key(CallKind::Release, &key).await?;
            let is_released = match blocker() {
                _ if !is_own(&pair, claim, carrier) => return Ok(false),
                None => self.delete_lock(&key, pair.modify_index).await?,
                Some(blocker) => self.block_lock(&pair, blocker).await?.is_some(),
            };
            if is_released {
                return Ok(true);
            }
        }
        let text = format!("releasing \"{}\" failed: its key keeps changing; try again", claim.name());
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    /// Deletes the key of a lock, if it was last changed at this index.
    pub(crate) async fn delete_lock(&self, key: &str, index: u64) -> Result<bool> {
        let ops = [KvOp::check_index(key, index), KvOp::delete(key)];
        Ok(matches!(self.releases.transact(&ops).await?, TxnOutcome::Applied(_)))
    }

    /// Gives the key of a lock, if it is unchanged, to a session that blocks it. The index of that
    /// change; `None` if the key was changed.
    pub(crate) async fn block_lock(&self, last: &Pair, blocker: &Blocker) -> Result<Option<u64>> {
        let (key, value) = (&last.key, encode_vacant(record_in(last).as_ref(), blocker));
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
}
