//! Renewing leases in two stores.

use std::collections::HashMap;

use futures_util::future::join;

use super::Moving;
use super::parts::{LeaseSpan, NEW, OLD};
use crate::contract::{Claim, Renewal, RenewalBatch, RenewalOutcome, Session};
use crate::types::Result;

/// One batch for each store. Dropping it answers the entries whose result is known, even if a store hangs.
struct Round<'b> {
    entries: Vec<Entry<'b>>,
    batches: [RenewalBatch; 2],
}

struct Entry<'b> {
    renewal: &'b Renewal,
    claim: Claim,
    /// The claim in each store, and the position of its session in that store's batch.
    parts: [(Claim, usize); 2],
}

impl Moving {
    pub(super) async fn renew_both(&self, batch: &RenewalBatch) -> Result<()> {
        let round = self.round(batch);
        let [old, new] = [OLD, NEW].map(|side| self.stores[side].renew(&round.batches[side]));
        let (old, new) = join(old, new).await;
        old.and(new)
    }

    fn round<'b>(&self, batch: &'b RenewalBatch) -> Round<'b> {
        let (mut sessions, mut positions, mut entries) = ([Vec::new(), Vec::new()], HashMap::new(), Vec::new());
        for renewal in batch {
            let Some(claim) = renewal.session().claims().pop() else {
                renewal.answer(RenewalOutcome::NotHeld);
                continue;
            };
            let parts = [OLD, NEW].map(|side| {
                let part = self.parts(&claim).get(side);
                let single = || Session::single(part.claim.clone(), &self.clock, self.clock.now(), claim.ttl());
                let position = positions.entry(part.session.clone().unwrap_or_else(single)).or_insert_with_key(|it| {
                    sessions[side].push(it.clone());
                    sessions[side].len() - 1
                });
                (part.claim, *position)
            });
            entries.push(Entry { renewal, claim, parts });
        }
        Round { entries, batches: sessions.map(|sessions| RenewalBatch::of_sessions(&self.clock, sessions)) }
    }
}

impl Drop for Round<'_> {
    fn drop(&mut self) {
        for Entry { renewal, claim, parts } in &self.entries {
            let mut is_lost = false;
            let spans = [OLD, NEW].map(|side| {
                let ((part, position), sent) = (&parts[side], self.batches[side].sent());
                let answered = &self.batches[side].iter().as_slice()[*position];
                is_lost |= part.deadline().is_over() || !answered.session().is_valid();
                match answered.outcome()? {
                    RenewalOutcome::HeldFor(ttl) => Some(LeaseSpan::new(sent, ttl)),
                    RenewalOutcome::HeldSince(since, ttl) => Some(LeaseSpan::new(since.min(sent), ttl)),
                    RenewalOutcome::NotHeld => None,
                }
            });
            if is_lost {
                // The other store may still have its part. A guard releases a lost lease only if it is in doubt.
                if !claim.deadline().is_over() {
                    claim.set_in_doubt();
                }
                if renewal.session().only_claim().is_none() {
                    renewal.not_held(claim);
                }
                renewal.answer(RenewalOutcome::NotHeld);
            } else if let [Some(old), Some(new)] = spans {
                let (since, ttl) = old.common(new);
                renewal.answer(RenewalOutcome::HeldSince(since, ttl));
            }
        }
    }
}
