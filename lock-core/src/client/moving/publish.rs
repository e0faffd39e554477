//! Publishing a holder's value in two stores, and watching both for a change.

use async_trait::async_trait;
use futures_util::future::select;

use super::Moving;
use super::sides::{Side, Sides, try_both};
use crate::contract::{Claim, Publisher, has_news};
use crate::types::unknown_effect::with_unknown_effect;
use crate::types::{Error, ErrorKind, HeldBy, LockName, Result, Space};

impl Moving {
    fn publishers(&self) -> Result<Sides<&dyn Publisher>> {
        match (self.stores.old.publisher(), self.stores.new.publisher()) {
            (Some(old), Some(new)) => Ok(Sides { old, new }),
            _ => Err(Error::refused(ErrorKind::TooWeak, "one of the two stores does not support publishing values")),
        }
    }
}

#[async_trait]
impl Publisher for Moving {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        let publishers = self.publishers()?;
        let parts = self.parts(claim);
        let old = parts.claim(Side::Old);
        let new = parts.claim(Side::New);
        old.set_value(value);
        new.set_value(value);
        let is_held = match try_both(publishers.old.publish(&old, value), publishers.new.publish(&new, value)).await {
            Ok(is_held) => is_held,
            // The other store may have taken the value.
            Err(error) => return Err(with_unknown_effect(error)),
        };
        if is_held.old != is_held.new {
            // The guard must release the part that is left.
            claim.set_in_doubt();
        }
        Ok(is_held.old && is_held.new)
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        let publishers = self.publishers()?;
        // `seen` is a merged list, which neither store can compare with its own.
        let holders = self.inspect_both(name, Space::Locks).await?;
        let merged = self.merge_holders(name, Space::Locks, holders.clone()).await?;
        if has_news(&merged, seen) {
            return Ok(());
        }
        let in_old = publishers.old.changed(name, &holders.old);
        let in_new = publishers.new.changed(name, &holders.new);
        let (first, _) = select(in_old, in_new).await.factor_first();
        first
    }
}
