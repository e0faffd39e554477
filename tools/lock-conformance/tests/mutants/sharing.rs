//! The limit rule and the marks of a [`Mutant`].

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Converter, LockName, LockStore, Result, Share, Space};

use super::flaw::Flaw;
use super::mutant::{Mutant, locked};

/// The retry interval in this mutant's refusals.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

impl Mutant {
    /// The share in the inner store.
    pub(super) fn inner_share(&self, share: Share) -> Share {
        match (self.flaw, share) {
            (Flaw::ReadersExcludeEachOther, Share::Read) => Share::Lock,
            (Flaw::GrantsOnePermitTooMany, Share::Permit(permits)) => Share::Permit(permits.saturating_add(1)),
            // These flaws count the holders themselves.
            (Flaw::IgnoresOtherHoldersLimits | Flaw::PermitCountIsNotAtomic, Share::Permit(_)) => {
                Share::Permit(NonZeroU32::MAX)
            }
            (Flaw::SemaphoresAreLocks, Share::Permit(NonZeroU32::MIN)) => Share::Lock,
            _ => share,
        }
    }

    /// The answer of a flaw that breaks the limit rule or the marks, or `None` to let the inner store answer.
    pub(super) async fn flawed_share(&self, claim: &Claim, is_repeated: bool) -> Result<Option<Attempt>> {
        let (shadow, share) = (self.shadow(claim), claim.share());
        let is_granted = locked(&self.state.granted).contains_key(&claim.holder());
        match self.flaw {
            Flaw::IgnoresOtherHoldersLimits | Flaw::PermitCountIsNotAtomic => return self.count(claim).await,
            Flaw::PlainLocksIgnoreReaders if share == Share::Lock => {
                let holders = self.inner.inspect(shadow.name(), Space::Locks).await?;
                if holders.iter().all(|by| by.share == Share::Read) {
                    self.break_every_holder(shadow.name(), Space::Locks).await?;
                }
            }
            Flaw::RetryTakesAnotherPermit if is_repeated && share.space() == Space::Permits => {
                let another = Claim::new(shadow.name().clone(), shadow.ttl()).with_share(share);
                self.inner.request(&another).await?;
            }
            Flaw::LateRequestUndoesUpgrade if share == Share::Read && is_granted => {
                self.inner.convert(shadow, self.inner_token(shadow).await?, share).await?;
            }
            Flaw::MarkEndsWithTheLastReader if share == Share::Read => {
                let is_free = self.inner.inspect(shadow.name(), Space::Locks).await?.is_empty();
                for writer in self.waiting_writers(claim).iter().filter(|_| is_free) {
                    self.inner.release(self.shadow(writer), Duration::ZERO).await?;
                }
            }
            Flaw::MarkBlocksReaderRetry if share == Share::Read && is_granted => {
                if let Some(writer) = self.waiting_writers(claim).pop() {
                    let by = lock_core::HeldBy::holder(writer.holder());
                    return Ok(Some(Attempt::Held(Contention::new(by, RETRY_INTERVAL))));
                }
            }
            _ => {}
        }
        Ok(None)
    }

    /// Counts the holders in a separate step, before calling the inner store.
    async fn count(&self, claim: &Claim) -> Result<Option<Attempt>> {
        let holders = self.inner.inspect(self.shadow(claim).name(), claim.share().space()).await?;
        let holders: Vec<_> = holders.into_iter().map(|by| self.outer_view(by)).collect();
        if holders.iter().any(|by| by.holder == Some(claim.holder())) {
            return Ok(None);
        }
        let own = claim.share().limit();
        let limit = match self.flaw {
            Flaw::IgnoresOtherHoldersLimits => own,
            _ => holders.iter().map(|by| by.share.limit()).fold(own, u32::min),
        };
        if holders.len() >= limit as usize {
            return Ok(Some(Attempt::Held(Contention::new(holders[0].clone(), RETRY_INTERVAL))));
        }
        if self.flaw == Flaw::PermitCountIsNotAtomic {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Ok(None)
    }

    /// Ends the leases of all readers of this name, if that of one has ended.
    pub(super) async fn end_with_the_first(&self, name: &LockName) -> Result<()> {
        let readers = {
            let (claims, granted) = (locked(&self.state.claims), locked(&self.state.granted));
            let is_granted = |claim: &&Claim| claim.share() == Share::Read && granted.contains_key(&claim.holder());
            claims.values().filter(is_granted).filter(|claim| claim.name() == name).count()
        };
        if self.inner.inspect(name, Space::Locks).await?.len() < readers {
            self.break_every_holder(name, Space::Locks).await?;
        }
        Ok(())
    }

    /// The exclusive claims that wait for the name of this one.
    fn waiting_writers(&self, claim: &Claim) -> Vec<Claim> {
        let (claims, granted) = (locked(&self.state.claims), locked(&self.state.granted));
        let waits = |other: &&Claim| {
            other.name() == claim.name() && other.share().is_exclusive() && !granted.contains_key(&other.holder())
        };
        claims.values().filter(waits).cloned().collect()
    }
}
