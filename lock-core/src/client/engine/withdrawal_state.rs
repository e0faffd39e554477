//! [`WithdrawalState`]: a withdrawal queued in the engine. [`Dropped`] tracks those before their first attempt.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};

use super::request::Releases;
use super::reused_holders::Releasing;
use super::runtime_end::{Counted, RuntimeEnd};
use crate::contract::{Attempt, Claim, ReleaseOutcome, StoreCall};
use crate::types::sync::locked;
use crate::types::{LockName, Moment};

/// The state of a suspended withdrawal.
pub(crate) struct WithdrawalState {
    pub(super) claim: Claim,
    pub(super) calls: Calls,
    pub(super) began: Moment,
    /// The store has responded and no caller is waiting. Further attempts only guard against late requests.
    pub(super) settled: bool,
    /// True if it ends a guard's lease that has not expired, rather than a request or a queue entry.
    pub(super) is_lease: bool,
    /// Present while a new claim of the same holder must wait.
    pub(super) releasing: Option<Releasing>,
    /// Until then, a release that names no token may still be applied, and would end any lease of the holder.
    pub(super) quiet_at: Option<Moment>,
    /// Present until the first attempt of a background release has ended.
    pub(super) first_attempt: Option<FirstAttempt>,
    /// Present while the end of the caller's runtime would wait for this withdrawal.
    pub(super) runtime_delay: Option<Counted>,
    /// Present while the release waits for the last task of an ending runtime.
    pub(super) last_task: Option<oneshot::Receiver<()>>,
}

/// Calls of a withdrawal that are in flight.
#[derive(Default)]
pub(super) struct Calls {
    /// The request that was in flight when its acquire was dropped. It is finished first, since a
    /// release that is sent at once could overtake it.
    pub(super) request: Option<SentRequest>,
    pub(super) release: Option<StoreCall<ReleaseOutcome>>,
}

/// A request that has not been answered.
pub(crate) struct SentRequest {
    pub(super) call: StoreCall<Attempt>,
    pub(super) sent: Moment,
}

impl WithdrawalState {
    pub(super) fn new(claim: Claim, request: Option<SentRequest>, is_lease: bool, began: Moment) -> WithdrawalState {
        let calls = Calls { request, ..Calls::default() };
        WithdrawalState {
            claim,
            calls,
            began,
            settled: false,
            is_lease,
            releasing: None,
            quiet_at: None,
            first_attempt: None,
            runtime_delay: None,
            last_task: None,
        }
    }

    /// Prepares the move from a caller's runtime to the background, which the end of that runtime must not cut short.
    pub(super) fn leave_runtime(&mut self, origin: &Handle, end: &RuntimeEnd) {
        self.runtime_delay = Some(end.delay());
        if let Some(SentRequest { call, sent }) = self.calls.request.take() {
            self.calls.request = Some(SentRequest { call: end.cancel_at_end(origin, &self.claim, call), sent });
        }
        if let Some(call) = self.calls.release.take() {
            self.calls.release = Some(end.cancel_at_end(origin, &self.claim, call));
        }
    }

    /// Delays the holder's next claim by one TTL if this one is retired, on a store without tokens. A call of a retired
    /// claim may still be applied, and a caller-supplied holder cannot be replaced.
    pub(super) fn delay_holder_if_retired(&mut self, now: Moment) {
        if self.claim.reuses_holder() && self.claim.is_retired() && self.claim.token().is_none() {
            self.quiet_at = Some(now.after(self.claim.ttl()));
        }
    }

    pub(super) fn name(&self) -> &LockName {
        self.claim.name()
    }
}

/// Background releases that have not had their first attempt yet. An acquire that does not wait lets them go
/// first, so that it is not refused because of a guard that its own process has dropped.
#[derive(Default)]
pub(super) struct Dropped {
    /// The value is true for the release of a guard's lease.
    pending: Mutex<BTreeMap<Key, bool>>,
    next_number: AtomicU64,
    attempted: Notify,
}

/// Orders the releases by name, and then by their start.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    name: LockName,
    number: u64,
}

/// Keeps a release in [`Dropped`] until this is dropped.
pub(super) struct FirstAttempt {
    dropped: Arc<Dropped>,
    key: Key,
}

impl Dropped {
    pub(super) fn add(self: &Arc<Self>, name: &LockName, is_lease: bool) -> FirstAttempt {
        let number = self.next_number.fetch_add(1, Ordering::SeqCst);
        let key = Key { name: name.clone(), number };
        locked(&self.pending).insert(key.clone(), is_lease);
        FirstAttempt { dropped: self.clone(), key }
    }

    pub(super) fn is_pending(&self, name: &LockName) -> bool {
        let start = Key { name: name.clone(), number: 0 };
        locked(&self.pending).range(start..).next().is_some_and(|(key, _)| key.name == *name)
    }

    /// Waits for the releases of this name that are pending now. Later ones must not prolong the wait.
    pub(super) async fn attempted(&self, name: &LockName, releases: Releases) {
        let start = Key { name: name.clone(), number: 0 };
        let end = Key { name: name.clone(), number: self.next_number.load(Ordering::SeqCst) };
        loop {
            // Subscribed before the check, so that an attempt that ends in between is not missed.
            let attempted = self.attempted.notified();
            let is_pending =
                locked(&self.pending).range(&start..&end).any(|(_, &is_lease)| is_lease || releases == Releases::All);
            if !is_pending {
                return;
            }
            attempted.await;
        }
    }
}

impl Drop for FirstAttempt {
    fn drop(&mut self) {
        locked(&self.dropped.pending).remove(&self.key);
        self.dropped.attempted.notify_waiters();
    }
}
