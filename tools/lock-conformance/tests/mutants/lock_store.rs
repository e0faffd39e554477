//! The `LockStore` implementation of a [`Mutant`].

use std::time::Duration;

use lock_conformance::async_trait;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Fact, Finding, Guarantees, HeldBy, LeasePasser,
    Listing, LockName, LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, RenewalOutcome, Result, RunStore,
    Severity, Space, StoreHints, TokenRaiser, WaitStyle,
};

use super::flaw::Flaw;
use super::mutant::{Mutant, locked};

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl LockStore for Mutant {
    fn guarantees(&self) -> Guarantees {
        match self.flaw {
            Flaw::IssuesUndeclaredTokens => {
                let mut guarantees = self.inner.guarantees();
                guarantees.tokens_survive = None;
                guarantees
            }
            Flaw::HasUndeclaredQueue => self.inner.guarantees().waiting(WaitStyle::Polled),
            _ => self.inner.guarantees(),
        }
    }

    fn realm(&self) -> Realm {
        if self.flaw == Flaw::RealmPerHandle { self.handle.clone() } else { self.inner.realm() }
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let is_repeated = !locked(&self.state.requested).insert(claim.holder());
        match self.flawed_attempt(claim, is_repeated).await? {
            Some(attempt) => Ok(attempt),
            None => self.attempt(claim, is_repeated).await,
        }
    }

    async fn wait(&self, claim: &Claim, waiting: &Contention) -> Result<()> {
        match self.flaw {
            Flaw::WaitsForExpiry | Flaw::LastComeFirstServed => std::future::pending().await,
            _ => self.inner.wait(self.shadow(claim), waiting).await,
        }
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        for (at, (entry, claim)) in batch.leases().enumerate() {
            if self.flaw == Flaw::RenewsOnlyFirstHundred && at >= 100 {
                return Ok(());
            }
            if let Some(answer) = self.renew_one(batch.clock(), claim).await {
                if self.flaw == Flaw::UnknownEntryFailsBatch && answer == RenewalOutcome::NotHeld {
                    batch.iter().skip(at).for_each(|rest| rest.answer(answer));
                    return Ok(());
                }
                entry.answer(answer);
            }
        }
        Ok(())
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.release_claim(claim, linger).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        Some(self)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        Some(self)
    }

    fn lease_passer(&self) -> Option<&dyn LeasePasser> {
        None
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(self)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        if self.flaw == Flaw::ShowsNoHolder {
            return Ok(Vec::new());
        }
        if self.flaw == Flaw::EveryReaderEndsWithTheFirst {
            self.end_with_the_first(name).await?;
        }
        let by = self.inner.inspect(&self.name(name), space).await?.into_iter();
        let shown = by.filter(|by| !(self.flaw == Flaw::HidesRevokedLock && by.vacant));
        Ok(shown.map(|by| self.outer_view(by)).collect())
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let waiters = self.inner.waiters(&self.name(name), space).await?;
        Ok(waiters.into_iter().map(|by| self.outer_view(by)).collect())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let after = after.filter(|_| self.flaw != Flaw::ListIgnoresAfter);
        let limit = if self.flaw == Flaw::ListIgnoresTheLimit { usize::MAX } else { limit };
        let mut listed = self.inner.list(space, after, limit).await?;
        match self.flaw {
            Flaw::ListIsUnordered => listed.reverse(),
            Flaw::ListLosesOne => drop(listed.pop()),
            Flaw::ListLeavesGapsOfLocks if space == Space::Locks => self.drop_released(space, &mut listed).await?,
            Flaw::ListLeavesGapsOfPermits if space == Space::Permits => self.drop_released(space, &mut listed).await?,
            _ => {}
        }
        let outside = |by: &HeldBy| by.holder.and_then(|holder| locked(&self.state.claims).get(&holder).cloned());
        let named = |(name, by): (LockName, Vec<HeldBy>)| {
            let name = by.iter().find_map(outside).map_or(name, |claim| claim.name().clone());
            (name, by.into_iter().map(|by| self.outer_view(by)).collect())
        };
        Ok(listed.into_iter().map(named).collect())
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let name = self.name(name);
        let mut hidden = self.inner_view(seen);
        let mut how = how;
        match self.flaw {
            Flaw::BreakIgnoresObservedHolder => {
                if let Some(now) = self.inner.inspect(&name, Space::Locks).await?.pop() {
                    hidden = now;
                }
            }
            Flaw::BreakDoesNothing => {
                return Ok(Some(Eviction::new(seen.clone(), seen.token.clone(), Duration::ZERO)));
            }
            Flaw::EvictionOfAWaiterBlocksTheName if seen.waiting => {
                return Ok(Some(Eviction::new(seen.clone(), None, Duration::from_secs(1))));
            }
            Flaw::EvictionOfAWaiterBreaksItsLease => {
                let holders = self.inner.inspect(&name, Space::Locks).await?;
                hidden = holders.into_iter().find(|by| by.holder == hidden.holder).unwrap_or(hidden);
            }
            Flaw::RevokeFreesAtOnce => how = BreakMode::Now,
            Flaw::BreakNowBlocks => how = BreakMode::Revoke,
            _ => {}
        }
        let broken = self.inner.break_lock(&name, &hidden, how).await?;
        if self.flaw == Flaw::BreakEvictsEveryReader {
            self.break_every_holder(&name, seen.share.space()).await?;
        }
        Ok(broken.map(|broken| {
            let token = match self.flaw {
                Flaw::BreakConsumesNoToken => seen.token.clone(),
                _ => broken.token,
            };
            Eviction::new(self.outer_view(broken.evicted), token, broken.free_in)
        }))
    }

    async fn new_realm(&self) -> Result<Realm> {
        if self.flaw == Flaw::NewRealmUnchanged { Ok(self.realm()) } else { self.inner.new_realm().await }
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        let mut findings = self.inner.diagnose().await?;
        match self.flaw {
            Flaw::DiagnosisIsEmpty => findings.clear(),
            Flaw::DiagnosisOmitsInfoFindings => findings.retain(|finding| finding.severity > Severity::Info),
            Flaw::DiagnosisFindsAnError => findings[0].severity = Severity::Error,
            Flaw::DiagnosisRepeatsACode => findings.push(findings[0].clone()),
            Flaw::DiagnosisHasAnUndocumentedCode => findings.push(Finding::info("surprise", "nobody knows")),
            Flaw::DiagnosisHasASentenceAsCode => findings[0].code = "The scope",
            Flaw::DiagnosisHasMultilineText => findings[0].text.push_str("\nand more"),
            Flaw::DiagnosisBreaksLocks => {
                for (name, holders) in self.inner.list(Space::Locks, None, usize::MAX).await? {
                    self.inner.break_lock(&name, &holders[0], BreakMode::Now).await?;
                }
            }
            _ => {}
        }
        Ok(findings)
    }

    fn hints(&self) -> StoreHints {
        self.inner.hints()
    }

    async fn close(&self) {
        if self.flaw == Flaw::LingerEndsWithTheHandle {
            _ = self.break_vacant().await;
        }
        self.inner.close().await;
    }

    fn facts(&self) -> Vec<Fact> {
        self.inner.facts()
    }

    // Forwarding the remaining methods would bypass the flaw, or give the inner store a claim instead of its shadow.

    fn run_store(&self) -> Option<&dyn RunStore> {
        None
    }

    async fn list_all(&self, _timeout: Duration) -> Result<Listing> {
        let locks = self.list(Space::Locks, None, usize::MAX).await?;
        let permits = self.list(Space::Permits, None, usize::MAX).await?;
        Ok(Listing::new(locks, permits, Ok(Vec::new())))
    }
}

impl Mutant {
    /// Reads a page again a moment later, and does not replace the names that were released meanwhile.
    async fn drop_released(&self, space: Space, page: &mut Vec<(LockName, Vec<HeldBy>)>) -> Result<()> {
        tokio::time::sleep(Duration::from_millis(2)).await;
        let held = self.inner.list(space, None, usize::MAX).await?;
        page.retain(|(name, _)| held.iter().any(|(other, _)| other == name));
        Ok(())
    }
}
