//! Leases that a release [passes](crate::LeasePasser) to a waiter: which claims ask, and who takes the lease.
//!
//! | a passed lease is taken by | when |
//! |---|---|
//! | the caller, from the notification | that has the number of the latest request, and comes within [`MAX_PASS_AGE`] of it |
//! | the caller, from its next request | the notification is lost, late or has an earlier number |
//! | the withdrawal of the claim | the caller gives up |
//! | the background task, which releases it | the caller has not reacted to the notification for [`MAX_PASS_AGE`] |
//!
//! # Invariants
//!
//! 1. A request takes its number after the clock was read for it. A lease with that number therefore began later.
//! 2. An earlier number proves nothing. A failover may have undone that lease, and a later request been refused.
//! 3. Whoever makes a guard of a claim or withdraws it first closes its [ask](crate::contract::ask). So no guard is made
//!    of a lease whose release has begun.

use std::future::poll_fn;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use crate::contract::claim::WeakClaim;
use crate::contract::{Attempt, Claim, Contention, LockStore};
use crate::types::sync::locked;
use crate::types::{Moment, Result, Share};

/// How long a caller has to take a passed lease. It is also the interval at which the background task looks for such
/// leases, so a waiter that is not polled blocks others no longer than its queue entry would. A waiter that is
/// polled less often can therefore lose its turn, and has to queue again.
pub(super) const MAX_PASS_AGE: Duration = Contention::ENTRY_TTL.checked_div(2).expect("BUG: the divisor is not zero");

/// With less validity, a guard could start with under three quarters of it.
const MIN_VALIDITY: Duration = MAX_PASS_AGE.saturating_mul(4);

/// A waiter whose process stops just after it has asked blocks the lock for its TTL, so that must be short.
const MAX_TTL: Duration = Duration::from_secs(60);

/// The minimum number of claims for which the finished ones are removed between two checks.
const MIN_PRUNE_ENTRIES: usize = 64;

/// True if the claim's requests may ask for the lock.
pub(super) fn may_ask(claim: &Claim) -> bool {
    // An earlier claim of a supplied holder could be notified in its place, and a fixed lease never regains the time that
    // it has waited.
    if !claim.queues() || claim.reuses_holder() || claim.is_fixed() {
        return false;
    }
    let is_plain = claim.share() == Share::Lock && claim.value().is_none();
    is_plain && claim.ttl() <= MAX_TTL && claim.ttl() - claim.lock_delay() >= MIN_VALIDITY
}

/// Makes the first request of a claim that asks, and calls `watch` unless the store grants it at once.
///
/// That cannot wait for the refusal. The caller may never be polled again, and the lock be passed to it all the same.
pub(super) async fn first_request(store: &dyn LockStore, claim: &Claim, watch: impl FnOnce()) -> Result<Attempt> {
    let mut request = store.request(claim);
    let mut watch = Some(watch);
    poll_fn(|context| {
        let answer = request.as_mut().poll(context);
        let is_granted = matches!(answer, Poll::Ready(Ok(Attempt::Granted(_))));
        if !is_granted && let Some(watch) = watch.take() {
            watch();
        }
        answer
    })
    .await
}

/// The claims that the background task checks for passed leases. A claim leaves by closing its ask.
#[derive(Default)]
pub(super) struct AskingClaims(Mutex<State>);

#[derive(Default)]
struct State {
    claims: Vec<WeakClaim>,
    /// The length at which finished claims are next removed.
    prune_at: usize,
    /// `None` if the last check found no claim, and none has been added since.
    next_check: Option<Moment>,
}

impl AskingClaims {
    /// Adds a claim. Returns true if no check was planned, so that the task must be woken.
    pub(super) fn add(&self, claim: &Claim, now: Moment) -> bool {
        let mut state = locked(&self.0);
        if state.claims.len() >= state.prune_at {
            // Not upgraded, because dropping a claim under the lock would run its store's code.
            state.claims.retain(|claim| !claim.is_dropped());
            state.prune_at = (2 * state.claims.len()).max(MIN_PRUNE_ENTRIES);
        }
        state.claims.push(claim.downgrade());
        let is_first = state.next_check.is_none();
        if is_first {
            state.next_check = Some(now.after(MAX_PASS_AGE));
        }
        is_first
    }

    pub(super) fn next_check(&self) -> Option<Moment> {
        locked(&self.0).next_check
    }

    /// Returns the claims that still ask, if a check is due.
    pub(super) fn due(&self, now: Moment) -> Vec<Claim> {
        let mut state = locked(&self.0);
        if state.next_check.is_none_or(|next_check| now < next_check) {
            return Vec::new();
        }
        let live = state.claims.iter().filter_map(WeakClaim::upgrade);
        let (asking, finished): (Vec<_>, Vec<_>) = live.partition(|claim| claim.ask().is_some());
        state.claims = asking.iter().map(Claim::downgrade).collect();
        state.next_check = if asking.is_empty() { None } else { Some(now.after(MAX_PASS_AGE)) };
        // In this order, because dropping a claim may run its store's code.
        drop(state);
        drop(finished);
        asking
    }
}
