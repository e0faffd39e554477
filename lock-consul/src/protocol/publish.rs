//! Published values, and waiting for their change.

use std::time::Duration;

use lock_core::kit::has_news;
use lock_core::{Claim, Error, HeldBy, LockName, Publisher, Result, async_trait};

use crate::client::CallKind;
use crate::client::api::TxnOutcome;
use crate::client::watch::SeenKey;
use crate::layout::kv::{KvOp, LOCK_FLAGS};
use crate::protocol::Backend;
use crate::protocol::claim::{Carrier, ClaimState, HeldKey};

#[async_trait]
impl Publisher for Backend {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        let state = ClaimState::of(claim);
        let own = match (state.carrier(), state.held()) {
            (Some(Carrier::Own(own)), Some(_)) => own,
            (Some(Carrier::Shared(_)), Some(_)) => {
                // Its value is its record, without which it would be nobody's on a shared session.
                return Err(Error::invalid_config(
                    "on Consul, a lock can publish a value only if it was acquired with one",
                ));
            }
            _ => return Ok(false),
        };
        let key = self.layout.lock_key(claim.name());
        let ops = [KvOp::check_session(&key, &own.id), KvOp::set(&key, value, LOCK_FLAGS)];
        let TxnOutcome::Applied(pairs) = self.client.transact(CallKind::Release, "publishing", &ops, true).await?
        else {
            return Ok(false);
        };
        if let (Some(held), Some(pair)) = (state.held(), pairs.last()) {
            state.set_held(Some(HeldKey { modify_index: pair.modify_index, ..held }));
        }
        Ok(true)
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        let key = self.layout.lock_key(name);
        let (pair, query_index) = self.client.read_with_index(&key).await?;
        let pair = pair.unwrap_or_default();
        if has_news(&self.lock_holders(&pair).await?, seen) {
            return Ok(());
        }
        // One query only: an observer looks again after two seconds, and would abandon the next.
        self.watches
            .wait_for_change(SeenKey { key, modify_index: pair.modify_index, query_index }, Duration::ZERO)
            .await
    }
}
