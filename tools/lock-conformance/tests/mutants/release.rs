//! The releases of a [`Mutant`].

use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, LockStore, ReleaseOutcome, Result, Space};

use super::flaw::Flaw;
use super::mutant::{Mutant, is_converted, locked};

impl Mutant {
    pub(super) async fn release_claim(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let shadow = self.shadow(claim);
        let holders = self.inner.inspect(shadow.name(), shadow.share().space()).await?;
        let is_vacant = holders.iter().any(|by| by.vacant);
        let own = holders.iter().find(|by| by.holder == Some(shadow.holder()));
        let holds = own.is_some();
        match self.flaw {
            Flaw::ReleaseIgnoresTheHolder => {
                let found = self.break_any_holder(shadow.name()).await?;
                return Ok(if found { ReleaseOutcome::Held } else { self.inner.release(shadow, linger).await? });
            }
            Flaw::ReleaseIsRepeatedByName => {
                let (again, name) = (self.clone(), shadow.name().clone());
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(40)).await;
                    again.break_any_holder(&name).await
                });
            }
            Flaw::EvictedHolderUnblocks | Flaw::SecondReleaseEndsLinger if is_vacant => {
                self.break_any_holder(shadow.name()).await?;
            }
            Flaw::WithdrawalAdmitsTheNextWaiter if claim.queues() && !holds => {
                self.break_any_holder(shadow.name()).await?;
            }
            Flaw::ReleaseLeavesQueueEntry | Flaw::ReleaseLeavesTheMark if !holds => return Ok(ReleaseOutcome::NotHeld),
            Flaw::ReleaseIgnoresInDoubtClaims if claim.is_in_doubt() => return Ok(ReleaseOutcome::NotHeld),
            Flaw::ReleaseDoesNothing if holds => return Ok(ReleaseOutcome::Held),
            Flaw::ReleaseOfUnheldLockFails if !holds => {
                return Err(Error::refused(ErrorKind::Protocol, "it is not held"));
            }
            Flaw::ReleaseAlwaysReportsHeld => {
                self.inner.release(shadow, linger).await?;
                return Ok(ReleaseOutcome::Held);
            }
            Flaw::ReleaseAlwaysReportsNotHeld => {
                self.inner.release(shadow, linger).await?;
                return Ok(ReleaseOutcome::NotHeld);
            }
            Flaw::ReleaseMissesConvertedLease if own.is_some_and(|by| is_converted(claim, by)) => {
                return Ok(ReleaseOutcome::NotHeld);
            }
            Flaw::ReleaseOfOneReaderFreesAll if holds => {
                self.inner.release(shadow, linger).await?;
                self.break_every_holder(shadow.name(), Space::Locks).await?;
                return Ok(ReleaseOutcome::Held);
            }
            Flaw::LingersAfterUnheldRelease if holders.is_empty() && !linger.is_zero() => {
                self.inner.request(shadow).await?;
                self.inner.release(shadow, linger).await?;
                return Ok(ReleaseOutcome::NotHeld);
            }
            _ => {}
        }
        let found = self.inner.release(shadow, self.flawed_linger(claim, linger)).await;
        if self.flaw == Flaw::TokenRestartsOnRelease {
            locked(&self.state.tokens).remove(claim.name());
        }
        found
    }

    fn flawed_linger(&self, claim: &Claim, linger: Duration) -> Duration {
        match self.flaw {
            Flaw::ForgetsToLinger => Duration::ZERO,
            Flaw::LingersForAsLongAsTheLease => linger.min(claim.ttl()),
            _ => linger,
        }
    }
}
