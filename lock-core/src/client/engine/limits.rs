//! [`Limits`]: leases that are released at a fixed deadline, regardless of renewals.

use std::collections::BTreeMap;

use super::timers::earliest;
use crate::contract::Claim;
use crate::types::{Holder, LockName, LossReason, Moment};

/// Claims that are released at a fixed deadline, in deadline order.
///
/// A claim is *held* until its deadline, then *delayed* for its lock delay, and then due for release.
#[derive(Default)]
pub(super) struct Limits {
    held: Claims,
    /// Leases that have ended, and stay in the store for their lock delay.
    delayed: Claims,
}

type Claims = BTreeMap<Key, Claim>;

/// Orders claims by the moment at which they are due. The other fields make it unique.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    at: Moment,
    holder: Holder,
    name: LockName,
}

impl Key {
    fn new(at: Moment, claim: &Claim) -> Key {
        Key { at, holder: claim.holder(), name: claim.name().clone() }
    }
}

impl Limits {
    /// Adds a claim whose deadline is its limit. Returns true if no other is earlier.
    pub(super) fn add(&mut self, claim: &Claim) -> bool {
        let at = claim.deadline().moment();
        self.held.insert(Key::new(at, claim), claim.clone());
        self.next() == Some(at)
    }

    /// Removes a claim before its deadline.
    pub(super) fn remove(&mut self, claim: &Claim) {
        // Most programs set no limits, and need not build a key for each release.
        if self.held.is_empty() {
            return;
        }
        let at = claim.deadline().moment();
        self.held.remove(&Key::new(at, claim));
    }

    /// Adds a claim whose lease ended at `now` without a release. It is due after its lock delay, because its
    /// work may still be running.
    pub(super) fn delay(&mut self, claim: Claim, now: Moment) {
        let at = now.after(claim.lock_delay());
        self.delayed.insert(Key::new(at, &claim), claim);
    }

    /// Ends the leases that have reached their limits, and returns the claims to release now.
    pub(super) fn due(&mut self, now: Moment) -> Vec<Claim> {
        // The held claims go first, so that one without a lock delay is released in this call.
        while let Some(claim) = pop_due(&mut self.held, now) {
            // A lease that was lost for another reason is released by its guard.
            if claim.loss_at(now) == Some(LossReason::Expired) {
                self.delay(claim, now);
            }
        }
        let mut due = Vec::new();
        while let Some(claim) = pop_due(&mut self.delayed, now) {
            due.push(claim);
        }
        due
    }

    /// True if a claim has yet to be released.
    pub(super) fn has_unsettled(&self) -> bool {
        self.held.values().chain(self.delayed.values()).any(|claim| !claim.is_settled())
    }

    /// The first moment at which a claim is due.
    pub(super) fn next(&self) -> Option<Moment> {
        let held = self.held.keys().next().map(|first| first.at);
        let delayed = self.delayed.keys().next().map(|first| first.at);
        earliest(held, delayed)
    }
}

/// Removes the first claim if it is due at `now`.
fn pop_due(claims: &mut Claims, now: Moment) -> Option<Claim> {
    let first = claims.first_entry()?;
    if first.key().at > now {
        return None;
    }
    Some(first.remove())
}
