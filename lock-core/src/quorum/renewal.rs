//! Renews leases at every member, in batches, by majority.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Quorum;
use super::call::bounded;
use super::rules::Rules;
use super::vote::{Votes, turn_timeout};
use crate::contract::{LockStore, Renewal, RenewalBatch, RenewalOutcome};
use crate::support::erased;
use crate::types::{Clock, Effect, Error, ErrorKind, Moment, Result};

/// Tally of one entry of a batch, while the members answer.
///
/// The entry is renewed once `kept` is a majority, and lost once `gone` makes a majority impossible. Otherwise it gets
/// no outcome, and the call fails.
struct Tally<'b> {
    entry: &'b Renewal,
    /// Members that did not have the lease before.
    missing: Vec<usize>,
    /// TTL at each member that renewed it, counted from the sending of the whole batch.
    kept: Vec<Duration>,
    /// Number of members that do not have the lease.
    gone: usize,
}

/// One member's response to a batch.
struct MemberRenewal {
    /// One outcome per claim, in order; `None` if it is missing or does not count.
    outcomes: Vec<Option<RenewalOutcome>>,
    failure: Option<Error>,
}

impl Quorum {
    pub(super) async fn renew_all(&self, batch: &RenewalBatch) -> Result<()> {
        let mut tallies = Vec::with_capacity(batch.len());
        let mut claims = Vec::with_capacity(batch.len());
        let mut shortest = Duration::MAX;
        for (entry, claim) in batch.leases() {
            let votes = self.votes(claim);
            let missing = votes.missing(self.limit(claim.ttl()));
            tallies.push(Tally { entry, missing, kept: Vec::new(), gone: 0 });
            claims.push(votes);
            shortest = shortest.min(claim.ttl());
        }
        if tallies.is_empty() {
            return Ok(());
        }
        let claims = Arc::new(claims);
        let limit = self.limit(shortest);
        let mut answers = self.each(|at, store| {
            let claims = claims.clone();
            let clock = batch.clock().clone();
            let rules = self.rules();
            async move {
                match store {
                    Ok(store) => renew_at(at, &*store, &claims, &clock, &rules, limit).await,
                    Err(error) => MemberRenewal { outcomes: vec![None; claims.len()], failure: Some(error) },
                }
            }
        });
        while let Some((_, MemberRenewal { outcomes, failure })) = answers.recv().await {
            for (tally, renewed) in tallies.iter_mut().zip(outcomes) {
                tally.count(renewed, batch.sent());
                tally.answer(self);
            }
            if tallies.iter().all(|tally| tally.entry.outcome().is_some()) {
                break;
            }
            if let Some(failure) = failure {
                batch.note_failure(failure);
            }
        }
        // Later responses do not affect this decision.
        drop(answers);
        let mut undecided = 0;
        for (tally, votes) in tallies.into_iter().zip(claims.iter()) {
            match tally.entry.outcome() {
                None => undecided += 1,
                // Leases left on a minority expire by their TTL.
                Some(RenewalOutcome::NotHeld) => {}
                Some(_) => self.rejoin(votes, tally.missing, limit),
            }
        }
        if undecided > 0 {
            let text = format!("fewer than {} of {} members confirmed the renewal", self.majority(), self.len());
            return Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text));
        }
        Ok(())
    }
}

impl Tally<'_> {
    fn count(&mut self, renewed: Option<RenewalOutcome>, sent: Moment) {
        match renewed {
            Some(RenewalOutcome::HeldFor(ttl)) => self.kept.push(ttl),
            Some(RenewalOutcome::HeldSince(from, ttl)) => {
                let valid_until = from.after(ttl);
                self.kept.push(ttl.min(valid_until.since(sent)));
            }
            Some(RenewalOutcome::NotHeld) => self.gone += 1,
            None => {}
        }
    }

    fn answer(&self, quorum: &Quorum) {
        debug_assert!(self.kept.len() + self.gone <= quorum.len(), "each member answers a renewal once");
        if self.kept.len() >= quorum.majority() {
            // The core accepts it only while the lease is still valid: "extend only within the
            // validity".
            let least = self.kept.iter().min().copied().unwrap_or_default();
            self.entry.answer(RenewalOutcome::HeldFor(least));
        } else if self.gone >= quorum.rules().too_many() {
            self.entry.answer(RenewalOutcome::NotHeld);
        }
    }
}

/// Renews these claims at one member.
async fn renew_at(
    at: usize,
    store: &dyn LockStore,
    claims: &[Arc<Votes>],
    clock: &Clock,
    rules: &Rules,
    limit: Duration,
) -> MemberRenewal {
    // A member that may yet release a claim is not asked for it, because it would confirm a lease that it does not keep.
    let mut asked = Vec::with_capacity(claims.len());
    for votes in claims {
        let vote = &votes.each[at];
        let claim = if vote.may_be_released() { None } else { Some(vote.claim()) };
        asked.push(claim);
    }
    let batch = RenewalBatch::new(clock, asked.iter().flatten().cloned());
    // Read the clock before sending, so that a grant that arrives during the call is recognised as later.
    let sent = Instant::now();
    let failure = bounded(at, limit, store.renew(&batch)).await.err();

    // The batch has entries only for the claims that were asked.
    let mut answers = batch.iter().map(Renewal::outcome);
    let mut outcomes = Vec::with_capacity(claims.len());
    for claim in &asked {
        let outcome = if claim.is_some() { answers.next().flatten() } else { None };
        outcomes.push(outcome);
    }

    // Resolve unknown votes before counting. The results are recorded in the votes.
    let mut requests = Vec::new();
    for (votes, outcome) in claims.iter().zip(&outcomes) {
        if outcome.is_some_and(|renewed| votes.each[at].is_vote_unknown(renewed, rules)) {
            requests.push(votes.ask_again(at, store, rules, limit, limit));
        }
    }
    if !requests.is_empty() {
        erased::join_all(requests).await;
    }

    for (votes, outcome) in claims.iter().zip(&mut outcomes) {
        if let Some(renewed) = *outcome {
            *outcome = votes.each[at].count_renewal(renewed, sent);
        }
    }
    MemberRenewal { outcomes, failure }
}

impl Quorum {
    /// After a majority has renewed a lease, requests it from the members that were down when it was granted or
    /// have lost it since. Otherwise one more failure could lose the lease even though a majority is up.
    ///
    /// The responses are not awaited; the next renewal finds the new leases.
    pub(super) fn rejoin(&self, votes: &Arc<Votes>, missing: Vec<usize>, limit: Duration) {
        if missing.is_empty() {
            return;
        }
        drop(self.each_of(missing, |at, store| {
            let member_set = self.member_set.clone();
            let votes = votes.clone();
            let rules = self.rules();
            async move {
                let Ok(store) = store else { return };
                let Some(lease) = votes.ask_again(at, &*store, &rules, limit, turn_timeout(limit)).await else {
                    return;
                };
                if let Some(realm) = rules.unseated_realm(&lease) {
                    member_set.suspect(at, realm);
                } else if let Some(token) = votes.token(&rules.membership.realm) {
                    // Make this member report the token too. If it has a greater one, that stays: the majority
                    // that acknowledged the token is enough.
                    let _ = votes.each[at].raise(at, &*store, token, limit).await;
                }
            }
        }));
    }
}
