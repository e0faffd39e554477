//! [`Handover`]: a claim that passes from a waiter that leaves to one that stays.

use std::sync::Arc;
use std::time::Duration;

use crate::contract::{Attempt, Claim, StoreCall};
use crate::observe::ClassMeter;
use crate::types::{Moment, Share};

/// The options that are fixed in a claim. A waiter can continue another's claim only if their terms are equal.
#[derive(Clone, PartialEq)]
pub(super) struct Terms {
    pub(super) share: Share,
    pub(super) value: Option<Arc<[u8]>>,
    pub(super) ttl: Duration,
    pub(super) lock_delay: Duration,
    pub(super) fixed: bool,
    pub(super) meter: ClassMeter,
}

/// A request whose response has not arrived.
pub(super) struct SentRequest {
    pub(super) call: StoreCall<Attempt>,
    /// The validity of a grant counts from this moment, whichever waiter receives it.
    pub(super) sent: Moment,
}

/// A claim that the store may know, and that no caller has seen granted.
///
/// It must become a `Pending` again, which continues or withdraws it. Until then it is registered among the
/// engine's waiters, so that closing withdraws it.
#[must_use]
pub(super) struct Handover {
    pub(super) claim: Claim,
    pub(super) request: Option<SentRequest>,
}
