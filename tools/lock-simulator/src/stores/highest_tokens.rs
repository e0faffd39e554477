//! [`HighestTokens`]: the highest token that one member of a quorum has had for each holder.
//!
//! A token is safe once a majority has had it for its holder, because every later majority then issues a greater one.
//! The current leases cannot show that. A set or a move may renew a lease before it returns the guard, and so keep it on
//! other members than those that acknowledged its token.

use std::collections::BTreeMap;
use std::sync::Mutex;

use lock_core::Holder;
use lock_core::kit::locked;

#[derive(Default)]
pub(super) struct HighestTokens(Mutex<BTreeMap<Holder, u64>>);

impl HighestTokens {
    pub(super) fn raise(&self, holder: Holder, token: u64) {
        let mut tokens = locked(&self.0);
        let highest = tokens.entry(holder).or_default();
        *highest = token.max(*highest);
    }

    pub(super) fn of(&self, holder: Holder) -> Option<u64> {
        locked(&self.0).get(&holder).copied()
    }
}
