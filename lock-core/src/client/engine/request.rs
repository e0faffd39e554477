//! [`AcquireRequest`]: the caller's parameters for an acquisition.

use std::sync::Arc;
use std::time::Duration;

use super::caller::Caller;
use super::queue::Terms;
use crate::contract::Claim;
use crate::support::observe::ClassMeter;
use crate::types::{HeldBy, Holder, HolderInfo, LockName, Moment, Share};

/// The caller's parameters for an acquisition.
pub(crate) struct AcquireRequest {
    pub(crate) name: LockName,
    pub(crate) share: Share,
    /// The caller-supplied holder; `None` for a fresh one.
    pub(crate) holder: Option<Holder>,
    /// The value to publish.
    pub(crate) value: Option<Arc<[u8]>>,
    pub(crate) ttl: Duration,
    pub(crate) lock_delay: Duration,
    pub(crate) fixed: bool,
    pub(crate) wait_limit: WaitLimit,
    /// The limit of the whole call, which an error names. Earlier steps may have left less of it for `wait_limit`.
    pub(crate) call_limit: Duration,
    /// The background releases that a single attempt lets go first, if any.
    pub(crate) awaits: Option<Releases>,
    /// True if it outlasts any outage, unless it has a wait limit.
    pub(crate) is_standby: bool,
    /// False for all but one of the requests of a single call.
    pub(crate) warns_of_nesting: bool,
    /// Set when the acquire is first polled, because its future may be created in another task.
    pub(crate) caller: Option<Caller>,
    pub(crate) on_wait: Option<OnWait>,
    pub(crate) meter: ClassMeter,
}

/// How long an acquire waits for a lock that is held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitLimit {
    None,
    For(Duration),
    Unlimited,
}

impl AcquireRequest {
    /// A new claim, with a fresh holder unless the caller supplied one.
    pub(super) fn claim(&self, info: &Arc<HolderInfo>) -> Claim {
        let ttl = self.ttl + self.lock_delay;
        let waits = self.wait_limit != WaitLimit::None;
        let meter = self.meter.clone();
        let mut claim = Claim::of(Holder::fresh(), self.name.clone(), ttl, self.fixed, waits, info.clone(), meter);
        // Skip the optional fields on the common path.
        if self.share != Share::Lock {
            claim = claim.with_share(self.share);
        }
        if !self.lock_delay.is_zero() {
            claim = claim.with_lock_delay(self.lock_delay);
        }
        if let Some(value) = &self.value {
            claim = claim.with_value(value.clone());
        }
        if let Some(holder) = self.holder {
            claim = claim.with_holder(holder);
        }
        claim
    }

    /// The end of a wait that `started` then; `None` if it has no limit.
    pub(super) fn wait_ends(&self, started: Moment) -> Option<Moment> {
        match self.wait_limit {
            WaitLimit::None => Some(started),
            WaitLimit::For(limit) => Some(started.after(limit)),
            WaitLimit::Unlimited => None,
        }
    }

    pub(super) fn is_for_name_of(&self, claim: &Claim) -> bool {
        *claim.name() == self.name && claim.share().space() == self.share.space()
    }

    /// The terms of its claims; `None` if the caller supplied the holder, so that no other caller's claim will do.
    pub(super) fn terms(&self) -> Option<Terms> {
        if self.holder.is_some() {
            return None;
        }
        Some(Terms {
            share: self.share,
            value: self.value.clone(),
            ttl: self.ttl,
            lock_delay: self.lock_delay,
            fixed: self.fixed,
            meter: self.meter.clone(),
        })
    }
}

/// Callback of [`Lock::on_wait`](crate::Lock::on_wait).
pub(crate) type OnWait = Arc<dyn Fn(&HeldBy) + Send + Sync>;

/// Which releases a caller waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Releases {
    All,
    /// Not those of waiters that have given up, of which an overloaded name always has some.
    OfGuards,
}
