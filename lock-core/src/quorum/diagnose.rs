//! The diagnosis of a [`Quorum`]: its own findings, and those of its members.

use std::time::Duration;

use futures_util::future::join;

use super::Quorum;
use super::call::bounded;
use super::rules::Rules;
use crate::contract::{Attempt, Claim, Finding, LockStore};
use crate::types::{Error, ErrorKind, Fault, Faults, LockName, Result, random};

/// Timeout for diagnosing one member. It exceeds that of a lock call, since no lease depends on it, and is far
/// below the store's call timeout.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

impl Quorum {
    /// The finding codes that every diagnosis includes. Each member's findings are added, with that member as
    /// their subject.
    pub const FINDING_CODES: &'static [&'static str] = &["majority", "realm", "longest-ttl", "vote"];

    pub(super) async fn findings(&self) -> Vec<Finding> {
        let mut answers = self.each(|at, store| {
            let rules = self.rules();
            async move {
                let findings = bounded(at, MEMBER_TIMEOUT, async { store.clone()?.diagnose().await });
                let vote = bounded(at, MEMBER_TIMEOUT, async { check_vote(&*store.clone()?, &rules).await });
                join(findings, vote).await
            }
        });
        let mut members: Vec<_> = (0..self.len()).map(|_| (Ok(Vec::new()), Ok(()))).collect();
        while let Some((at, answer)) = answers.recv().await {
            members[at] = answer;
        }
        // A denial by only some of the members is a fault.
        let is_denied = |vote: &Result<()>| vote.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied);
        let is_read_only = members.iter().all(|(answer, vote)| answer.is_err() || is_denied(vote));
        let (mut votes, mut findings) = (0, Vec::new());
        for (at, (answer, vote)) in members.into_iter().enumerate() {
            let vote = if is_read_only {
                let untested =
                    |_| Finding::info("vote", "reachable; this user may only read, so its vote was not tested");
                self.vote_finding(at, &answer, Ok(())).map(untested)
            } else {
                self.vote_finding(at, &answer, vote)
            };
            votes += usize::from(vote.is_ok());
            let vote = vote.unwrap_or_else(|lacking| lacking);
            let own = std::iter::once(vote).chain(answer.unwrap_or_default()).map(|finding| match finding.code {
                "queue" => Finding::info("queue", "not relevant: a quorum does not use its members' queues"),
                _ => finding,
            });
            findings.extend(own.map(|finding| finding.about(self.member_set.describe(at))));
        }
        findings.splice(0..0, [self.majority_finding(votes), self.realm_finding(), self.ttl_finding()]);
        findings
    }

    /// The finding about the vote of one member: `Err` if it has none.
    fn vote_finding(&self, at: usize, answer: &Result<Vec<Finding>>, vote: Result<()>) -> Result<Finding, Finding> {
        match answer.as_ref().err().cloned().or_else(|| self.member_set.exclusion(at)).or(vote.err()) {
            Some(error) => Err(Finding::warning("vote", format!("cannot vote: {error}"))),
            None => Ok(Finding::info("vote", "reachable and voting")),
        }
    }

    fn majority_finding(&self, votes: usize) -> Finding {
        let text = format!("{votes} of {} members are reachable and voting, {} required", self.len(), self.majority());
        match votes {
            votes if votes < self.majority() => Finding::error("majority", text),
            votes if votes < self.len() => Finding::warning("majority", text),
            votes if votes.is_multiple_of(2) => {
                let text = format!(
                    "{text}; use an odd number, since an even one tolerates no more failures than one member fewer"
                );
                Finding::warning("majority", text)
            }
            _ => Finding::info("majority", text),
        }
    }

    fn ttl_finding(&self) -> Finding {
        Finding::longest_accepted_ttl(self.longest_ttl, "longest_ttl, which must be the same for all clients")
    }

    fn realm_finding(&self) -> Finding {
        let rules = self.rules();
        match rules.has_tokens && rules.membership.seat_map.is_none() {
            true => Finding::error("realm", rules.membership.refusal().to_string()),
            false => Finding::info("realm", rules.membership.realm.to_string()),
        }
    }
}

/// Fails if a grant of this member would not count now.
///
/// Only a grant reports a member's retention, so one that can lose leases is briefly asked for a random name.
async fn check_vote(store: &dyn LockStore, rules: &Rules) -> Result<()> {
    if store.guarantees().records_survive.contains(Faults::of(&[Fault::Crash, Fault::PowerLoss])) {
        return Ok(());
    }
    let name = LockName::new(format!("leasehold-vote-{}", random::hex128())).expect("BUG: this is a valid name");
    let claim = Claim::new(name, MEMBER_TIMEOUT);
    let attempt = store.request(&claim).await?;
    store.release(&claim, Duration::ZERO).await?;
    let Attempt::Granted(lease) = attempt else { return Ok(()) };
    let why = match rules.vote_in(&lease) {
        Ok(Duration::ZERO) => return Ok(()),
        Ok(wait) => format!("it may have lost leases in a restart, and votes again in {}s", wait.as_secs() + 1),
        Err(why) => why.to_owned(),
    };
    Err(Error::refused(ErrorKind::Unavailable, why))
}
