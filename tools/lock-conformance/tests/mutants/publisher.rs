//! The published values of a [`Mutant`].

use std::sync::Arc;

use lock_conformance::async_trait;
use lock_core::{Claim, HeldBy, LockName, LockStore, Publisher, Result, Space};

use super::flaw::Flaw;
use super::mutant::{Mutant, locked};

impl Mutant {
    /// The value that the inner store writes with the grant of this claim.
    pub(super) fn first_value(&self, claim: &Claim) -> Option<Arc<[u8]>> {
        match self.flaw {
            Flaw::PublishesLater => None,
            Flaw::ValueStaysForTheNextHolder => {
                claim.value().or_else(|| locked(&self.state.values).get(claim.name()).map(|value| value[..].into()))
            }
            _ => claim.value().map(|value| self.inner_value(&value).into()),
        }
    }

    /// The value in the inner store.
    fn inner_value(&self, value: &[u8]) -> Vec<u8> {
        match self.flaw {
            Flaw::ValuesAreText => String::from_utf8_lossy(value).into_owned().into_bytes(),
            _ => value.to_vec(),
        }
    }
}

#[async_trait]
impl Publisher for Mutant {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        let shadow = self.shadow(claim);
        if self.flaw == Flaw::PublishIgnoresTheHolder {
            let by = self.inner.inspect(shadow.name(), Space::Locks).await?.pop();
            let holder = by.and_then(|by| locked(&self.state.claims).get(&by.holder?).cloned());
            if let Some(holder) = holder {
                return self.inner.publish(self.shadow(&holder), value).await;
            }
        }
        locked(&self.state.values).insert(claim.name().clone(), value.to_vec());
        self.inner.publish(shadow, &self.inner_value(value)).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        // A flaw that falsifies what is shown makes this return at once, and the observer must not block the thread.
        tokio::task::yield_now().await;
        let seen = match self.flaw {
            Flaw::WatchMissesEarlierChange => self.inner.inspect(&self.name(name), Space::Locks).await?,
            _ => seen.iter().map(|by| self.inner_view(by)).collect(),
        };
        self.inner.changed(&self.name(name), &seen).await
    }
}
