//! [`RequestedClaims`]: the claims requested from a store.

use std::collections::HashMap;

use crate::contract::Claim;
use crate::contract::claim::WeakClaim;
use crate::types::Holder;

/// The live claims that were requested from a store.
#[derive(Default)]
pub(super) struct RequestedClaims {
    claims: HashMap<Holder, WeakClaim>,
    sweep_at: usize,
}

/// The minimum number of entries for a sweep.
const MIN_SWEEP_ENTRIES: usize = 64;

impl RequestedClaims {
    pub(super) fn add(&mut self, claim: &Claim) {
        if self.claims.len() >= self.sweep_at {
            self.claims.retain(|_, claim| claim.upgrade().is_some());
            self.sweep_at = (2 * self.claims.len()).max(MIN_SWEEP_ENTRIES);
        }
        self.claims.insert(claim.holder(), claim.downgrade());
    }

    pub(super) fn of(&self, holder: Holder) -> Option<Claim> {
        self.claims.get(&holder)?.upgrade()
    }
}
