//! The conversions of a [`Mutant`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_conformance::async_trait;
use lock_core::{Claim, Converter, FencingToken, Lease, LockStore, Result, Retention, Share, Space};

use super::flaw::Flaw;
use super::mutant::{Mutant, locked};

#[async_trait]
impl Converter for Mutant {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        let shadow = self.shadow(claim);
        let before = locked(&self.state.granted).get(&claim.holder()).and_then(|(_, token)| token.clone());
        let unchanged = Lease::new(claim.ttl(), before.clone(), Retention::Complete);
        match self.flaw {
            Flaw::DowngradeRequeues
                if to == Share::Read && !self.inner.waiters(shadow.name(), Space::Locks).await?.is_empty() =>
            {
                self.inner.release(shadow, Duration::ZERO).await?;
                let last = Claim::queueing(shadow.name().clone(), shadow.ttl()).with_share(to);
                self.inner.request(&last).await?;
                return Ok(Some(unchanged));
            }
            Flaw::ConversionAcquires => drop(self.request_inner(claim).await?),
            _ => {}
        }
        let is_known_token = before.as_ref().is_some_and(|before| before.number() == token);
        let token = match is_known_token || self.flaw == Flaw::ConversionIgnoresTheToken {
            true => self.inner_token(shadow).await?,
            false => token,
        };
        let Some(mut lease) = self.inner.convert(shadow, token, to).await? else {
            return Ok((self.flaw == Flaw::UpgradesBesideAReader).then_some(unchanged));
        };
        let number = lease.token.as_ref().map_or(0, FencingToken::number);
        let number = match self.flaw {
            Flaw::UpgradeKeepsTheToken => before.map_or(number, |before| before.number()),
            Flaw::DowngradeTakesANewToken if to == Share::Read => number + 1,
            Flaw::ConversionTakesATokenEachTime => number + self.state.count.fetch_add(1, Ordering::SeqCst),
            _ => number,
        };
        self.set_token(claim, number);
        lease.token = Some(FencingToken::new(self.realm(), number));
        Ok(Some(lease))
    }
}

impl Mutant {
    /// The token number of this claim's lease in the inner store, or 0 if it has none.
    pub(super) async fn inner_token(&self, shadow: &Claim) -> Result<u64> {
        let holders = self.inner.inspect(shadow.name(), shadow.share().space()).await?;
        let own = holders.into_iter().find(|by| by.holder == Some(shadow.holder()));
        Ok(own.and_then(|by| by.token).map_or(0, |token| token.number()))
    }
}
