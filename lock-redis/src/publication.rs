//! Values that holders publish, and hints for those who observe them.

use std::pin::pin;

use futures_util::future::select;
use lock_core::{Claim, HeldBy, LockName, Publisher, Result, Space, async_trait};
use redis::Value as Answer;

use crate::error;
use crate::script::Script;
use crate::script_call::ScriptCall;
use crate::store::{POLL_INTERVAL, RedisStore};
use crate::value::information;

#[async_trait]
impl Publisher for RedisStore {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        let (key, shares) = (self.keys.of_claim(claim), self.keys.shares(claim.share().space(), claim.name()));
        let arguments = [String::from(claim.holder()), information(claim.info(), Some(value)), shares.clone()];
        // A migrating slot refuses a call that names an absent key.
        let keys = &[key, shares][..if claim.may_be_shared() { 2 } else { 1 }];
        let call = ScriptCall::new(Script::Publish, keys, &arguments);
        let slot = self.keys.lock_slot(claim.name());
        let (answer, connection) = self.connections()?.router.run(slot, call).await?;
        match answer {
            Answer::Int(1) => Ok(true),
            Answer::Int(0) => Ok(false),
            _ => Err(error::unexpected_reply(&connection.endpoint.to_string(), Script::Publish.action())),
        }
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        if !self.notifies() {
            while !differs(&self.inspect_name(Space::Locks, name).await?, seen) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            return Ok(());
        }
        // Releases come on the channel of the lock, and new values on that of its shares.
        let [releases, values] = [self.keys.lock(name), self.keys.shares(Space::Locks, name)];
        let node = self.connections()?.router.node(self.keys.lock_slot(name)).await?;
        let (releases, values) = (node.subscribe(&releases).await?.0, node.subscribe(&values).await?.0);
        // Read before the look, so that no change after it is missed.
        let (released, published) = (releases.version(), values.version());
        if differs(&self.inspect_name(Space::Locks, name).await?, seen) {
            return Ok(());
        }
        let (releases, values) = (pin!(releases.changed_since(released)), pin!(values.changed_since(published)));
        select(releases, values).await;
        Ok(())
    }
}

/// True if the holders are others than those that were `seen`, or show other values. An observer that
/// has seen only the first of several is told of that one. A name that is only blocked has none.
fn differs(now: &[HeldBy], seen: &[HeldBy]) -> bool {
    let identity = |by: &HeldBy| (by.holder, by.token.as_ref().map(|token| token.number()), by.value.clone());
    let holders = |all: &[HeldBy]| {
        let held = all.iter().filter(|by| !by.vacant).take(seen.len().max(1));
        held.map(identity).collect::<Vec<_>>()
    };
    holders(now) != holders(seen)
}

#[cfg(test)]
mod tests {
    use lock_core::Holder;

    use super::*;

    #[test]
    fn an_observer_is_told_of_other_holders_and_other_values_and_of_nothing_else() {
        let by = |holder: u128, value: &str| {
            let mut by = HeldBy::holder(Holder::from_u128(holder));
            by.value = Some(value.into());
            by
        };
        let [mut vacant, one, changed] = [by(9, "x"), by(1, "x"), by(1, "y")].map(|by| [by]);
        vacant[0].vacant = true;
        let two = [one[0].clone(), by(2, "x")];
        assert!(differs(&one, &[]) && differs(&[], &one) && differs(&changed, &one));
        assert!(!differs(&vacant, &[]) && differs(&vacant, &one));
        assert!(!differs(&two, &one), "the first is the same");
        assert!(differs(&one, &two));
    }
}
