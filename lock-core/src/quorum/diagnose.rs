//! The diagnosis of a [`Quorum`]: its own findings, and those of its members.

use std::time::Duration;

use futures_util::future::join;

use super::Quorum;
use super::call::bounded;
use super::rules::Rules;
use crate::contract::{Attempt, Claim, Finding, LockStore};
use crate::types::{Error, ErrorKind, Fault, Faults, LockName, Result, random};

/// Timeout for diagnosing one member, unless that limits each request. It exceeds that of a lock call, since no lease
/// depends on it, and is far below the store's call timeout.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// The diagnosis of one member.
struct MemberDiagnosis {
    findings: Result<Vec<Finding>>,
    /// An error if its grant would not count now.
    vote: Result<()>,
}

impl MemberDiagnosis {
    fn is_vote_denied(&self) -> bool {
        self.vote.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied)
    }
}

impl Quorum {
    /// The finding codes that every diagnosis includes. Each member's findings are added, with that member as
    /// their subject.
    pub const FINDING_CODES: &'static [&'static str] = &["majority", "realm", "longest-ttl", "vote"];

    pub(super) async fn findings(&self) -> Vec<Finding> {
        let mut answers = self.each(|at, store| {
            let rules = self.rules();
            async move {
                let has_timeouts = store.as_ref().is_ok_and(|store| store.hints().bounds_diagnosis);
                let limit = if has_timeouts { Duration::MAX } else { MEMBER_TIMEOUT };
                let findings = bounded(at, limit, async { store.clone()?.diagnose().await });
                let vote = bounded(at, MEMBER_TIMEOUT, async { check_vote(&*store.clone()?, &rules).await });
                let (findings, vote) = join(findings, vote).await;
                MemberDiagnosis { findings, vote }
            }
        });
        let mut members: Vec<_> =
            (0..self.len()).map(|_| MemberDiagnosis { findings: Ok(Vec::new()), vote: Ok(()) }).collect();
        while let Some((at, answer)) = answers.recv().await {
            members[at] = answer;
        }
        // A denial by only some of the members is a fault.
        let is_read_only = members.iter().all(|member| member.findings.is_err() || member.is_vote_denied());
        let mut votes = 0;
        let mut member_findings = Vec::new();
        for (at, mut member) in members.into_iter().enumerate() {
            if is_read_only {
                // The denial says nothing about the member's vote.
                member.vote = Ok(());
            }
            let vote = if let Some(error) = self.why_no_vote(at, &member) {
                Finding::warning("vote", format!("cannot vote: {error}"))
            } else {
                votes += 1;
                if is_read_only {
                    Finding::info("vote", "reachable; this user may only read, so its vote was not tested")
                } else {
                    Finding::info("vote", "reachable and voting")
                }
            };
            member_findings.push(vote.about(self.member_set.describe(at)));
            for mut finding in member.findings.unwrap_or_default() {
                if finding.code == "queue" {
                    finding = Finding::info("queue", "not relevant: a quorum does not use its members' queues");
                }
                member_findings.push(finding.about(self.member_set.describe(at)));
            }
        }
        let mut findings = vec![self.majority_finding(votes), self.realm_finding(), self.ttl_finding()];
        findings.extend(member_findings);
        findings
    }

    /// The reason why a member has no vote, if it has none.
    fn why_no_vote(&self, at: usize, member: &MemberDiagnosis) -> Option<Error> {
        if let Err(error) = &member.findings {
            return Some(error.clone());
        }
        if let Some(exclusion) = self.member_set.exclusion(at) {
            return Some(exclusion);
        }
        member.vote.clone().err()
    }

    fn majority_finding(&self, votes: usize) -> Finding {
        let text = format!("{votes} of {} members are reachable and voting, {} required", self.len(), self.majority());
        if votes < self.majority() {
            Finding::error("majority", text)
        } else if votes < self.len() {
            Finding::warning("majority", text)
        } else if votes.is_multiple_of(2) {
            let text = format!(
                "{text}; use an odd number, since an even one tolerates no more failures than one member fewer"
            );
            Finding::warning("majority", text)
        } else {
            Finding::info("majority", text)
        }
    }

    fn ttl_finding(&self) -> Finding {
        Finding::longest_accepted_ttl(self.longest_ttl, "longest_ttl, which must be the same for all clients")
    }

    fn realm_finding(&self) -> Finding {
        let rules = self.rules();
        if rules.has_tokens && rules.membership.seat_map.is_none() {
            Finding::error("realm", rules.membership.refusal().to_string())
        } else {
            Finding::info("realm", rules.membership.realm.to_string())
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
