//! [`UncheckedRenewals`]: the renewals of a session that extend a new grant without having checked its key.
//!
//! A renewal checks only the keys that were granted when it began, but extends the whole session. `break` blocks a name
//! for one TTL. So if a key is revoked after the read that grants it, and a renewal begins before the client has
//! processed that read, the guard would outlast the block. `tools/models/src/etcd_grant` checks the rule that prevents this.

use std::sync::Mutex;

use lock_core::kit::locked;

use crate::client::identity::ClusterIdentity;

/// The renewals of one session so far.
#[derive(Default)]
pub(crate) struct UncheckedRenewals(Mutex<State>);

#[derive(Default)]
struct State {
    in_flight: usize,
    /// No finished renewal has read a later revision.
    revision: u64,
}

/// A renewal in flight. Dropping it ends the renewal.
pub(crate) struct RenewalInFlight<'a> {
    renewals: &'a UncheckedRenewals,
    identity: &'a ClusterIdentity,
}

impl UncheckedRenewals {
    /// Notes a renewal. Call it after reading the clock, and before listing the granted claims.
    pub(crate) fn begin<'a>(&'a self, identity: &'a ClusterIdentity) -> RenewalInFlight<'a> {
        locked(&self.0).in_flight += 1;
        RenewalInFlight { renewals: self, identity }
    }

    /// Returns true if a key may have been revoked after `revision`, but before one of these renewals began. Call it
    /// after storing the grant's token, so that every later renewal checks the key.
    pub(crate) fn may_be_newer_than(&self, revision: u64) -> bool {
        let state = locked(&self.0);
        state.in_flight > 0 || state.revision > revision
    }
}

impl Drop for RenewalInFlight<'_> {
    fn drop(&mut self) {
        let mut state = locked(&self.renewals.0);
        state.in_flight -= 1;
        state.revision = self.identity.revision().unsigned_abs();
    }
}
