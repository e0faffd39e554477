//! [`Handover`]: a claim that passes from one waiter to another, at whatever [`Step`] it has reached.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime;

use crate::contract::{Attempt, Claim, Contention, Lease, PassedLease, StoreCall};
use crate::support::observe::ClassMeter;
use crate::types::{Moment, Share};

/// The options that are fixed in a claim. A waiter can continue another's claim only if their terms are equal.
#[derive(Clone, PartialEq)]
pub(in crate::client::engine) struct Terms {
    pub(in crate::client::engine) share: Share,
    pub(in crate::client::engine) value: Option<Arc<[u8]>>,
    pub(in crate::client::engine) ttl: Duration,
    pub(in crate::client::engine) lock_delay: Duration,
    pub(in crate::client::engine) fixed: bool,
    pub(in crate::client::engine) meter: ClassMeter,
}

/// What a claim is waiting for. The calls own their data, so another waiter can continue them without a new request.
#[derive(Default)]
pub(in crate::client::engine) enum Step {
    /// Its next request is due.
    #[default]
    Idle,
    /// A request is in flight. The validity of a grant counts from `sent`, whichever waiter receives it.
    Requesting { call: StoreCall<Attempt>, sent: Moment },
    /// It was refused, and waits for the store's `hint`, or until `retry_at`.
    Refused { hint: Option<StoreCall<Option<PassedLease>>>, retry_at: Moment },
    /// The store has granted it, and no caller has accepted the lease yet.
    Granted { lease: Lease, sent: Moment },
}

/// A claim that no caller has seen granted.
///
/// It must become a `Pending` again, which continues or withdraws it. Until then it is registered among the
/// engine's waiters if the store may know it, so that closing withdraws it.
#[must_use]
pub(in crate::client::engine) struct Handover {
    pub(in crate::client::engine) claim: Claim,
    pub(in crate::client::engine) step: Step,
    pub(in crate::client::engine) refusal: Option<Arc<Contention>>,
    /// When its latest request was sent, if that asked for the lock.
    pub(in crate::client::engine) asked_at: Option<Moment>,
    /// True if the store may have a lease or a queue entry of this claim.
    pub(in crate::client::engine) may_be_known: bool,
    /// The runtime whose timers and connections the hint uses.
    pub(in crate::client::engine) hint_runtime: Option<runtime::Id>,
    /// The caller's runtime on which the request in flight began, unless the request has already left it.
    pub(in crate::client::engine) request_runtime: Option<runtime::Handle>,
}

impl Handover {
    pub(in crate::client::engine) fn is_granted(&self) -> bool {
        matches!(self.step, Step::Granted { .. })
    }

    /// True if it may have a place in the store, or is about to get one.
    pub(in crate::client::engine) fn has_place(&self) -> bool {
        self.may_be_known || matches!(self.step, Step::Requesting { .. })
    }
}
