//! [`Ballot`]: tallies the votes of one attempt. It does no I/O.

use std::time::Duration;

use super::call::{random_between, too_few};
use super::rules::Rules;
use crate::contract::{Attempt, Contention, Lease, RaiseOutcome, Retention};
use crate::types::{Effect, Error, ErrorKind, FencingToken, HeldBy, Realm, Result};

/// The vote tally of one attempt.
///
/// While votes are counted, each member is either outstanding or in exactly one of `granted`, `held` and `failed`. The
/// ballot is won once `granted` is a majority, and lost once the outstanding members cannot make it one. Refused raises
/// are added to `held` and `failed` afterwards, and only explain the refusal.
pub(super) struct Ballot {
    rules: Rules,
    /// The number of the token previously issued for this claim.
    issued: Option<u64>,
    granted: Vec<Grant>,
    /// Members that granted the lock but have no vote. Each also has an error in `failed`.
    voteless: Vec<usize>,
    held: Vec<HeldBy>,
    failed: Vec<Error>,
}

/// A member's lease that counts as a vote.
struct Grant {
    at: usize,
    lease: Lease,
}

/// The token that a majority must acknowledge.
pub(super) struct ProposedToken {
    pub(super) token: FencingToken,
    /// The granting members whose tokens do not exceed it.
    pub(super) members: Vec<usize>,
}

impl Ballot {
    pub(super) fn new(rules: Rules, issued: Option<u64>) -> Ballot {
        Ballot { rules, issued, granted: Vec::new(), voteless: Vec::new(), held: Vec::new(), failed: Vec::new() }
    }

    /// Counts one member's response. Returns the member's realm if it has no seat.
    pub(super) fn count(&mut self, at: usize, answer: Result<Attempt>) -> Option<Realm> {
        debug_assert!(!self.is_decided(), "a response after the decision must not count");
        debug_assert!(!self.granted().contains(&at), "member {} votes twice", at + 1);
        match answer {
            Ok(Attempt::Held(waiting)) => self.held.push(waiting.by),
            Err(error) => self.failed.push(error),
            Ok(Attempt::Granted(lease)) => match self.why_no_vote(&lease) {
                None => self.granted.push(Grant { at, lease }),
                Some(why) => {
                    tracing::debug!(member = at + 1, why, "a member cannot vote");
                    self.voteless.push(at);
                    let text = format!("member {} cannot vote: {why}", at + 1);
                    self.failed.push(Error::refused(ErrorKind::Unavailable, text));
                    return self.rules.unseated_realm(&lease).cloned();
                }
            },
        }
        None
    }

    fn why_no_vote(&self, lease: &Lease) -> Option<&'static str> {
        match self.rules.vote_in(lease) {
            Err(why) => Some(why),
            Ok(Duration::ZERO) if self.is_duplicate(lease) => Some("it is the same store as another member"),
            Ok(Duration::ZERO) => None,
            Ok(_) => Some("it restarted less than the longest TTL ago and may have lost leases"),
        }
    }

    /// True if a member with the same data has voted.
    fn is_duplicate(&self, lease: &Lease) -> bool {
        let realm = |lease: &Lease| lease.token.as_ref().map(|token| token.realm().clone());
        self.has_token() && self.granted.iter().any(|grant| realm(&grant.lease) == realm(lease))
    }

    fn outstanding(&self) -> usize {
        self.rules.members - self.granted.len() - self.held.len() - self.failed.len()
    }

    pub(super) fn is_won(&self) -> bool {
        self.granted.len() >= self.rules.majority
    }

    /// True if no further response can change the result. A claim that has a token waits for the majority that
    /// acknowledged it, while that majority is still possible.
    pub(super) fn is_decided(&self) -> bool {
        let majority = self.rules.majority;
        let is_lost = self.granted.len() + self.outstanding() < majority;
        if is_lost {
            return true;
        }
        if !self.is_won() {
            return false;
        }
        let Some(issued) = self.issued else { return true };
        let acknowledged = self.acknowledged(issued).count();
        acknowledged >= majority || acknowledged + self.outstanding() < majority
    }

    /// The members that have granted the lock.
    pub(super) fn granted(&self) -> Vec<usize> {
        self.granted.iter().map(|grant| grant.at).chain(self.voteless.iter().copied()).collect()
    }

    /// The lease of a won ballot, with the token that a majority acknowledged.
    pub(super) fn lease(&self, token: Option<FencingToken>) -> Option<Lease> {
        debug_assert!(2 * self.granted.len() > self.rules.members, "only a majority can grant a lease");
        debug_assert_eq!(token.is_some(), self.has_token(), "a quorum with seats gives every lease a token");
        let ttl = self.granted.iter().map(|grant| grant.lease.ttl).min()?;
        let retention = self.granted.iter().map(|grant| grant.lease.retention).reduce(shorter_retention)?;
        Some(Lease::new(ttl, token, retention))
    }

    /// True if its lease has a token.
    pub(super) fn has_token(&self) -> bool {
        self.rules.membership.seat_map.is_some()
    }

    /// Proposes the highest token among the granting members. A token previously issued for this claim is reused if a
    /// majority has had no other holder since.
    pub(super) fn proposed_token(&self) -> Option<ProposedToken> {
        let greatest = self.numbers().map(|(_, number)| number).max()?;
        let number = match self.issued {
            Some(issued) if self.acknowledged(issued).count() >= self.rules.majority => issued,
            _ => greatest,
        };
        Some(ProposedToken { token: self.rules.token(number), members: self.acknowledged(number).collect() })
    }

    /// The members that granted the lock, with the numbers of their tokens.
    fn numbers(&self) -> impl Iterator<Item = (usize, u64)> {
        self.granted.iter().filter_map(|grant| {
            let token = grant.lease.token.as_ref()?;
            Some((grant.at, token.number()))
        })
    }

    /// The members that granted the lock with a token that is not greater than this.
    fn acknowledged(&self, token: u64) -> impl Iterator<Item = usize> {
        self.numbers().filter(move |(_, number)| *number <= token).map(|(at, _)| at)
    }

    /// Records a failed raise, for the refusal.
    pub(super) fn count_refused_raise(&mut self, answer: Result<RaiseOutcome>) {
        match answer {
            // Another holder acquired it in between.
            Ok(_) => self.held.push(HeldBy::default()),
            Err(error) => self.failed.push(error),
        }
    }

    /// The result of a lost ballot. `in_doubt` means that a member may still hold the claim.
    pub(super) fn refusal(self, in_doubt: bool, attempt_time: Duration) -> Result<Contention> {
        let rules = self.rules;
        if self.failed.len() >= rules.too_many() || self.held.is_empty() {
            let effect = if in_doubt { Effect::Unknown } else { Effect::None };
            return Err(too_few(rules.members - self.failed.len(), rules.members, &self.failed, effect));
        }
        // The next attempts would overlap again unless the range is longer than an attempt.
        let split =
            Duration::from_millis(4)..(4 * attempt_time).clamp(Duration::from_millis(40), Duration::from_millis(400));
        let taken = Duration::from_millis(40)..Duration::from_millis(160);
        // A writer whose mark blocks new readers only waits for the current ones.
        let shared = Duration::from_millis(10)..Duration::from_millis(60);
        let first = |least| rules.shown(self.held.iter().cloned(), least).into_iter().next();
        let (by, delay) = match first(rules.majority) {
            Some(by) if !by.share.is_exclusive() => (by, shared),
            Some(by) => (by, taken),
            None => (first(1).unwrap_or_default(), split),
        };
        let mut retry_after = random_between(delay.start, delay.end);
        if let Some(remaining) = by.remaining {
            retry_after = retry_after.min(remaining);
        }
        Ok(Contention::new(by, retry_after))
    }
}

fn shorter_retention(a: Retention, b: Retention) -> Retention {
    match (a, b) {
        (Retention::Complete, other) | (other, Retention::Complete) => other,
        (Retention::Since(a), Retention::Since(b)) => Retention::Since(a.min(b)),
    }
}
