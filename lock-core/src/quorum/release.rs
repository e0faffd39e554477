//! Releases a lease at every member.

use std::time::Duration;

use super::Quorum;
use super::call::{bounded, undecided};
use crate::contract::{Claim, LockStore, ReleaseOutcome};
use crate::types::{Effect, Result};

impl Quorum {
    /// Releases the claim's lease at all members, and answers by majority.
    pub(super) async fn release_everywhere(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let votes = self.votes(claim);
        let limit = self.limit(claim.ttl());
        let token = claim.token();
        let issued = votes.token(&self.member_set.membership().realm);
        // The release of an earlier lease must not end the claim's current one.
        if let Some(own) = token
            && let Some(issued) = issued
            && issued > own
        {
            return Ok(ReleaseOutcome::NotHeld);
        }
        // Clear `wanted` before reading `may_hold`: a concurrent request is then either seen here or not sent.
        votes.set_wanted(false);
        votes.forget();
        let had: Vec<_> = votes.each.iter().map(|vote| vote.may_hold()).collect();
        // Another process acquired the lease, so the members' own tokens are unknown here.
        let is_foreign = claim.reuses_holder() && token.is_some() && !had.contains(&true);
        // To all members, including those that did not answer or refused.
        let mut answers = self.each(|at, store| {
            let votes = votes.clone();
            let claim = claim.clone();
            let releasing = self.releasing.subscribe();
            async move {
                let _releasing = releasing;
                let store = store?;
                let shown = if is_foreign { token_at(at, &*store, &claim, limit).await } else { None };
                votes.release(at, &*store, shown.or(token), linger, limit).await
            }
        });
        let mut held = 0;
        let mut not_held = 0;
        // True if a member that may have had the lease no longer has it.
        let mut forgotten = false;
        let mut failed = Vec::new();
        // The members that may still have the lease.
        let mut unconfirmed: Vec<_> = (0..self.len()).filter(|at| had[*at] || is_foreign).collect();
        while let Some((at, answer)) = answers.recv().await {
            if answer.is_ok() {
                unconfirmed.retain(|other| *other != at);
            }
            match answer {
                Ok(ReleaseOutcome::Held) => held += 1,
                Ok(ReleaseOutcome::NotHeld) => {
                    not_held += 1;
                    if had[at] {
                        forgotten = true;
                    }
                }
                Err(error) => failed.push(error),
            }
            if held >= self.majority() {
                return Ok(ReleaseOutcome::Held);
            }
            // Half of an even quorum shows that the lease has ended, but the other half can still block the name.
            let too_many = self.rules().too_many();
            if not_held >= too_many && unconfirmed.len() < too_many {
                return Ok(ReleaseOutcome::NotHeld);
            }
        }
        let answered = held + not_held;
        debug_assert!(answered + failed.len() <= self.len(), "each member answers a release once");
        if answered < self.majority() {
            return Err(self.too_few(answered, &failed, Effect::Unknown));
        }
        // A majority no longer has the lease. Some granting members are unreachable, and all the others still
        // had it. The core has checked that its TTL has not expired, so it was held.
        if !forgotten {
            return Ok(ReleaseOutcome::Held);
        }
        let text = format!("{held} of the {answered} responding members held the lease, {} required", self.majority());
        Err(undecided(text, &failed, Effect::Unknown))
    }
}

/// The token that a member has for a lease that another process acquired. A member that answered after the
/// ballot was decided has a smaller one than the quorum; a greater one may belong to a later lease.
async fn token_at(at: usize, store: &dyn LockStore, claim: &Claim, limit: Duration) -> Option<u64> {
    let holders = bounded(at, limit, store.inspect(claim.name(), claim.share().space())).await.ok()?;
    let own = holders.into_iter().find(|by| by.holder == Some(claim.holder()))?;
    let number = own.token?.number();
    if number > claim.token()? {
        return None;
    }
    Some(number)
}
