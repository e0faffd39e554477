//! The renewals of a [`Mutant`].

use lock_core::{Attempt, Claim, Clock, LockStore, Publisher, RenewalBatch, RenewalOutcome, Space};

use super::flaw::Flaw;
use super::mutant::{Mutant, is_converted, locked};

impl Mutant {
    pub(super) async fn renew_one(&self, clock: &Clock, claim: &Claim) -> Option<RenewalOutcome> {
        let shadow = self.shadow(claim);
        match self.flaw {
            Flaw::RenewsWithoutExtending => {
                let by = self.inner.inspect(shadow.name(), Space::Locks).await.ok()?;
                let held = by.into_iter().next().is_some_and(|by| by.holder == Some(shadow.holder()));
                return Some(if held { RenewalOutcome::HeldFor(claim.ttl()) } else { RenewalOutcome::NotHeld });
            }
            Flaw::RenewalIgnoresHolder => {
                let by = self.inner.inspect(shadow.name(), Space::Locks).await.ok()?.pop()?;
                let holder = locked(&self.state.claims).get(&by.holder?).cloned()?;
                let batch = RenewalBatch::new(clock, [self.shadow(&holder).clone()]);
                _ = self.inner.renew(&batch).await;
                return batch.iter().next()?.outcome();
            }
            Flaw::RefusesRenewals => return Some(RenewalOutcome::NotHeld),
            Flaw::RenewalMissesConvertedLease => {
                let by = self.inner.inspect(shadow.name(), Space::Locks).await.ok()?;
                if by.iter().any(|by| by.holder == Some(shadow.holder()) && is_converted(claim, by)) {
                    return Some(RenewalOutcome::NotHeld);
                }
            }
            Flaw::RenewsEveryReader => {
                let by = self.inner.inspect(shadow.name(), Space::Locks).await.ok()?;
                let claims: Vec<Claim> =
                    by.iter().filter_map(|by| locked(&self.state.claims).get(&by.holder?).cloned()).collect();
                let batch = RenewalBatch::new(clock, claims.iter().map(|claim| self.shadow(claim).clone()));
                _ = self.inner.renew(&batch).await;
            }
            _ => {}
        }
        let batch = RenewalBatch::new(clock, [shadow.clone()]);
        _ = self.inner.renew(&batch).await;
        let answer = batch.iter().next()?.outcome()?;
        match (self.flaw, answer) {
            (Flaw::RenewalRestoresTheFirstValue, RenewalOutcome::HeldFor(_)) => {
                if let Some(value) = shadow.value() {
                    self.inner.publish(shadow, &value).await.ok()?;
                }
                Some(answer)
            }
            (Flaw::RenewsUnheldLease, RenewalOutcome::NotHeld) => Some(RenewalOutcome::HeldFor(claim.ttl())),
            (Flaw::RenewalOverstatesTtl, RenewalOutcome::HeldFor(ttl)) => Some(RenewalOutcome::HeldFor(ttl * 2)),
            (Flaw::NeverReportsNotHeld, RenewalOutcome::NotHeld) => None,
            (Flaw::RenewalAcquires, RenewalOutcome::NotHeld) => {
                let attempt = self.inner.request(shadow).await.ok()?;
                Some(match attempt {
                    Attempt::Granted(_) => RenewalOutcome::HeldFor(claim.ttl()),
                    Attempt::Held(_) => RenewalOutcome::NotHeld,
                })
            }
            (Flaw::KeepsHalfTheTtl | Flaw::NeverExpires, RenewalOutcome::HeldFor(_)) => {
                Some(RenewalOutcome::HeldFor(claim.ttl()))
            }
            (_, answer) => Some(answer),
        }
    }
}
