//! The invariants of a history. The leases are sorted by token.

use std::time::Duration;

use super::{Access, ObservedLease, Violation};

/// Among the leases with greater tokens, the earliest granted one and the earliest granted exclusive one.
#[derive(Default)]
struct First<'a> {
    of_all: Option<&'a ObservedLease>,
    exclusive: Option<&'a ObservedLease>,
}

impl<'a> First<'a> {
    /// The earliest one that conflicts with this lease.
    fn first_conflict(&self, lease: &ObservedLease) -> Option<&'a ObservedLease> {
        if lease.share.is_exclusive() { self.of_all } else { self.exclusive }
    }

    fn add(&mut self, lease: &'a ObservedLease) {
        let earlier =
            |first: Option<&'a ObservedLease>| first.filter(|first| first.returned <= lease.returned).or(Some(lease));
        self.of_all = earlier(self.of_all);
        if lease.share.is_exclusive() {
            self.exclusive = earlier(self.exclusive);
        }
    }
}

/// Checks that conflicting leases have distinct tokens, which rise in real time.
pub(super) fn check_order(leases: &[&ObservedLease]) -> Result<(), Violation> {
    let is_repeated = |pair: &&[&ObservedLease]| pair[0].token == pair[1].token && !may_be_equal(pair[0], pair[1]);
    if let Some(pair) = leases.windows(2).find(is_repeated) {
        return Err(Violation::TokenRepeats(pair[0].token));
    }
    let mut first = First::default();
    for lease in leases.iter().rev() {
        if let Some(later) = first.first_conflict(lease).filter(|later| later.returned < lease.invoked) {
            return Err(Violation::TokenFell(later.token, lease.token));
        }
        first.add(lease);
    }
    Ok(())
}

/// Returns true if these two leases, in sort order, may have the same token: either both are shared, or the second is a
/// downgrade of the first.
fn may_be_equal(one: &ObservedLease, other: &ObservedLease) -> bool {
    match one.share.is_exclusive() {
        true => other.was_downgraded,
        false => !one.was_downgraded && !other.was_downgraded,
    }
}

/// Checks that conflicting leases never overlap. The check is exact: it grants each lease as early as possible. If that
/// is too late for its reply, no order of events explains the history.
pub(super) fn check_leases(leases: &[&ObservedLease]) -> Result<(), Violation> {
    // The last end so far, and the token of its lease.
    let (mut of_all, mut of_exclusive) = ((Duration::ZERO, 0), (Duration::ZERO, 0));
    for lease in leases {
        let (free_from, before) = if lease.share.is_exclusive() { of_all } else { of_exclusive };
        let granted = free_from.max(lease.invoked);
        if granted > lease.returned {
            return Err(Violation::TwoLeases(before, lease.token));
        }
        let ended = (granted.max(lease.earliest_end()), lease.token);
        of_all = of_all.max(ended);
        if lease.share.is_exclusive() {
            of_exclusive = of_exclusive.max(ended);
        }
    }
    Ok(())
}

/// Checks that the number of valid leases never exceeds the smallest limit among them. A lease that was never valid
/// overlaps with none.
pub(super) fn check_validity(leases: &[&ObservedLease]) -> Result<(), Violation> {
    let mut ever_valid: Vec<_> = leases.iter().filter(|lease| lease.returned < lease.believed_until).collect();
    ever_valid.sort_by_key(|lease| lease.returned);
    let mut valid_now: Vec<&ObservedLease> = Vec::new();
    for lease in ever_valid {
        valid_now.retain(|earlier| earlier.believed_until > lease.returned);
        valid_now.push(lease);
        let limit = valid_now.iter().map(|lease| lease.share.limit()).fold(u32::MAX, u32::min);
        if valid_now.len() > limit as usize {
            return Err(Violation::TwoBelievers(valid_now[0].token, lease.token));
        }
    }
    Ok(())
}

/// Checks that no call of a former holder was confirmed after the next grant that excludes it.
pub(super) fn check_confirmations(leases: &[&ObservedLease]) -> Result<(), Violation> {
    let mut first = First::default();
    for lease in leases.iter().rev() {
        let was_confirmed_after = |later: &&ObservedLease| lease.confirmed.iter().any(|call| *call > later.returned);
        if let Some(later) = first.first_conflict(lease).filter(was_confirmed_after) {
            return Err(Violation::StrangerSucceeded(lease.token, later.token));
        }
        first.add(lease);
    }
    Ok(())
}

/// Checks that the tokens of conflicting accesses never decreased.
pub(super) fn check_fence(admitted: &[Access]) -> Result<(), Violation> {
    let (mut of_all, mut of_exclusive) = (0, 0);
    for Access { token, share } in admitted {
        let highest = if share.is_exclusive() { of_all } else { of_exclusive };
        if *token < highest {
            return Err(Violation::FencePassed(highest, *token));
        }
        of_all = of_all.max(*token);
        if share.is_exclusive() {
            of_exclusive = *token;
        }
    }
    Ok(())
}
