//! Releases a lease at every member.

use std::time::Duration;

use super::Quorum;
use super::call::{bounded, undecided};
use super::vote::Votes;
use crate::contract::{Claim, LockStore, ReleaseOutcome};
use crate::types::{Effect, Result};

/// One member's answer to a release.
enum Answer {
    Released(ReleaseOutcome),
    /// It keeps a lease of this holder, because that has a greater token than the released one.
    Spared,
}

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
                if is_foreign {
                    return release_foreign(&votes, at, &*store, &claim, linger, limit).await;
                }
                votes.release(at, &*store, token, linger, limit).await.map(Answer::Released)
            }
        });
        let mut held = 0;
        let mut not_held = 0;
        let mut spared = 0;
        let too_many = self.rules().too_many();
        // True if a member that may have had the lease no longer has it.
        let mut forgotten = false;
        let mut failed = Vec::new();
        // The members that may still have the lease.
        let mut unconfirmed: Vec<_> = (0..self.len()).filter(|at| had[*at] || is_foreign).collect();
        while let Some((at, answer)) = answers.recv().await {
            if matches!(answer, Ok(Answer::Released(_))) {
                unconfirmed.retain(|other| *other != at);
            }
            match answer {
                Ok(Answer::Released(ReleaseOutcome::Held)) => held += 1,
                Ok(Answer::Released(ReleaseOutcome::NotHeld)) => {
                    not_held += 1;
                    if had[at] {
                        forgotten = true;
                    }
                }
                Ok(Answer::Spared) => spared += 1,
                Err(error) => failed.push(error),
            }
            if held >= self.majority() {
                return Ok(ReleaseOutcome::Held);
            }
            // Half of an even quorum shows that the lease has ended, but the other half can still block the name.
            if not_held + spared >= too_many && unconfirmed.len() < too_many {
                return Ok(ReleaseOutcome::NotHeld);
            }
            // A majority had the released token, so these members have a later lease.
            if spared >= too_many {
                return Ok(ReleaseOutcome::NotHeld);
            }
        }
        let answered = held + not_held + spared;
        debug_assert!(answered + failed.len() <= self.len(), "each member answers a release once");
        if answered < self.majority() {
            return Err(self.too_few(answered, &failed, Effect::Unknown));
        }
        if unconfirmed.len() >= too_many {
            let text = format!("{} of {} members may still have the lease", unconfirmed.len(), self.len());
            return Err(undecided(text, &failed, Effect::Unknown));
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

/// Releases, at one member, a lease that another process acquired.
///
/// A member that answered after the ballot was decided has another token than the quorum. A greater one may also belong
/// to a later lease, so it is left alone.
async fn release_foreign(
    votes: &Votes,
    at: usize,
    store: &dyn LockStore,
    claim: &Claim,
    linger: Duration,
    limit: Duration,
) -> Result<Answer> {
    let shown = token_at(at, store, claim, limit).await;
    let token = match shown {
        Ok(Some(number)) => claim.token().min(Some(number)),
        Ok(None) | Err(_) => claim.token(),
    };
    let outcome = votes.release(at, store, token, linger, limit).await?;
    // The token zero is that of a claim that was never granted, and so has no lease to end.
    if outcome == ReleaseOutcome::Held || token == Some(0) {
        return Ok(Answer::Released(outcome));
    }
    // Only the read tells a lease that is gone from one that was left alone.
    if shown? > token { Ok(Answer::Spared) } else { Ok(Answer::Released(outcome)) }
}

/// The token of the lease that a member has for the claim's holder.
async fn token_at(at: usize, store: &dyn LockStore, claim: &Claim, limit: Duration) -> Result<Option<u64>> {
    let holders = bounded(at, limit, store.inspect(claim.name(), claim.share().space())).await?;
    let own = holders.into_iter().find(|by| by.holder == Some(claim.holder()));
    Ok(own.and_then(|by| by.token).map(|token| token.number()))
}
