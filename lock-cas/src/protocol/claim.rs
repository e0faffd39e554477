//! [`ClaimState`]: what the store remembers about a claim.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use lock_core::Claim;

pub(crate) struct ClaimState<V> {
    /// Set by the release of a claim in doubt, so that an unfinished request cannot grant it afterwards.
    pub(crate) is_withdrawn: AtomicBool,
    /// What its last refused request saw.
    pub(crate) seen: Mutex<Option<Seen<V>>>,
}

/// The state of a record after a step, from which a waiter continues.
#[derive(Clone)]
pub(crate) struct Seen<V> {
    /// `None` if the record does not exist.
    pub(crate) version: Option<V>,
    /// How long this process has seen no new token.
    pub(crate) quiet_for: Duration,
}

impl<V: Send + 'static> ClaimState<V> {
    pub(crate) fn of(claim: &Claim) -> &ClaimState<V> {
        claim.store_state(|| ClaimState { is_withdrawn: AtomicBool::new(false), seen: Mutex::new(None) })
    }
}
