//! [`Limits`]: leases that are released at a fixed deadline, regardless of renewals.

use std::collections::BTreeMap;

use crate::contract::Claim;
use crate::types::{Holder, LockName, LossReason, Moment};

/// Claims that are released at a fixed deadline, in deadline order.
#[derive(Default)]
pub(super) struct Limits {
    held: Claims,
    /// Leases that have ended, and stay in the store for their lock delay.
    delayed: Claims,
}

type Claims = BTreeMap<(Moment, Holder, LockName), Claim>;

fn key(at: Moment, claim: &Claim) -> (Moment, Holder, LockName) {
    (at, claim.holder(), claim.name().clone())
}

impl Limits {
    /// Adds a claim whose deadline is its limit. Returns true if no other is earlier.
    pub(super) fn add(&mut self, claim: &Claim) -> bool {
        let at = claim.deadline().moment();
        self.held.insert(key(at, claim), claim.clone());
        self.next() == Some(at)
    }

    /// Removes a claim before its deadline.
    pub(super) fn remove(&mut self, claim: &Claim) {
        if !self.held.is_empty() {
            self.held.remove(&key(claim.deadline().moment(), claim));
        }
    }

    /// Adds a claim whose lease ended at `now` without a release. It is due after its lock delay, because its
    /// work may still be running.
    pub(super) fn delay(&mut self, claim: Claim, now: Moment) {
        self.delayed.insert(key(now.after(claim.lock_delay()), &claim), claim);
    }

    /// Ends the leases that have reached their limits, and returns the claims to release now.
    pub(super) fn due(&mut self, now: Moment) -> Vec<Claim> {
        let pop = |claims: &mut Claims| Some(claims.first_entry().filter(|first| first.key().0 <= now)?.remove());
        while let Some(claim) = pop(&mut self.held) {
            // A lease that was lost for another reason is released by its guard.
            if claim.loss_at(now) == Some(LossReason::Expired) {
                self.delay(claim, now);
            }
        }
        std::iter::from_fn(|| pop(&mut self.delayed)).collect()
    }

    /// The first moment at which a claim is due.
    pub(super) fn next(&self) -> Option<Moment> {
        [&self.held, &self.delayed].into_iter().filter_map(|claims| Some(claims.first_key_value()?.0.0)).min()
    }
}
