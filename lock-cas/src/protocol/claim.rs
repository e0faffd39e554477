//! [`ClaimState`]: what the store remembers about a claim.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use lock_core::Claim;
use lock_core::internal::QueuePoll;

pub(crate) struct ClaimState<V> {
    /// Set by the release of a claim in doubt, so that an unfinished request cannot grant it afterwards.
    pub(crate) is_withdrawn: AtomicBool,
    pub(crate) waiter: Mutex<Waiter<V>>,
}

/// The progress of a claim through the queue.
pub(crate) struct Waiter<V> {
    /// Its ticket's sort key, which restores its position if the ticket is lost.
    pub(crate) since: Option<u64>,
    pub(crate) poll: QueuePoll,
    /// How to wait after its last refused request.
    pub(crate) plan: Option<Plan<V>>,
}

impl<V> Default for Waiter<V> {
    fn default() -> Waiter<V> {
        Waiter { since: None, poll: QueuePoll::default(), plan: None }
    }
}

#[derive(Clone)]
pub(crate) enum Plan<V> {
    /// Back off from a congested record.
    Yield(Duration),
    /// Watch this version if there is one, and otherwise pause.
    Await(Option<V>, Duration),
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
        claim.store_state(|| ClaimState { is_withdrawn: AtomicBool::new(false), waiter: Mutex::default() })
    }
}
