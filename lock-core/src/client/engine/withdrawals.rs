//! [`Withdrawals`]: the withdrawals of one engine, and who waits for them.
//!
//! A withdrawal passes through these states, and never goes back:
//!
//! | state | what it does | who waits for it |
//! |---|---|---|
//! | requesting | finishes the request in flight, which a release could overtake, or repeats one whose token it needs | closing, a runtime's end, and a try of its name |
//! | releasing | makes its first attempt | closing, a runtime's end, and a try of its name |
//! | retrying | repeats the release until the store answers, or it gives up | closing |
//! | settled | repeats the release against late requests, and waits for `quiet_at` | at most a new claim of its holder |
//! | done | nothing; its claim is marked as withdrawn | nobody |
//!
//! A try waits only for a withdrawal that began in the background, with a claim that was not in doubt. A shutdown spends
//! its grace period only on those that release a guard's lease. A [runtime's end](super::runtime_end) waits for those
//! that began on it, until the first attempt that the background task starts has ended.
//!
//! A pending release counts as running work, and is retried at least once a second. Withdrawing a queue entry gets only one
//! call timeout of a shutdown, so a standby exits promptly during an outage.
//!
//! # Invariants
//!
//! - A withdrawal is counted exactly once, from [`begin`](Withdrawals::begin) until [`settle`](Withdrawals::settle).
//! - Until it is done, its state has one owner: a running `Withdrawal`, or the queue for the engine's task.

use std::mem;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use super::progress::Progress;
use super::request::Releases;
use super::withdrawal_state::{Dropped, SentRequest, WithdrawalState};
use crate::contract::Claim;
use crate::types::sync::locked;
use crate::types::{LockName, Moment};

/// Maximum number of background releases in flight at once.
const MAX_BACKGROUND_RELEASES: usize = 256;

/// The withdrawals of one engine.
pub(super) struct Withdrawals {
    /// Those that the engine's task has yet to continue.
    queued: Mutex<Vec<WithdrawalState>>,
    unsettled: AtomicUsize,
    /// How many of the unsettled ones release a guard's lease.
    unsettled_leases: AtomicUsize,
    /// Notified when either count reaches zero.
    settled: Notify,
    /// A lease's release has ended without the store's confirmation.
    has_failed_release: AtomicBool,
    dropped: Arc<Dropped>,
    progress: Progress,
    turns: Semaphore,
}

impl Withdrawals {
    pub(super) fn new() -> Withdrawals {
        Withdrawals {
            queued: Mutex::default(),
            unsettled: AtomicUsize::new(0),
            unsettled_leases: AtomicUsize::new(0),
            settled: Notify::new(),
            has_failed_release: AtomicBool::new(false),
            dropped: Arc::default(),
            progress: Progress::default(),
            turns: Semaphore::new(MAX_BACKGROUND_RELEASES),
        }
    }

    /// Starts a withdrawal. Closing waits for it from now on.
    pub(super) fn begin(
        &self,
        claim: Claim,
        request: Option<SentRequest>,
        is_lease: bool,
        now: Moment,
    ) -> WithdrawalState {
        self.unsettled.fetch_add(1, Ordering::SeqCst);
        if is_lease {
            self.unsettled_leases.fetch_add(1, Ordering::SeqCst);
        }
        let mut state = WithdrawalState::new(claim, request, is_lease, now);
        state.delay_holder_if_retired(now);
        state
    }

    /// Makes tries of its name wait for the first attempt of a withdrawal that no caller awaits.
    pub(super) fn hold_back_tries(&self, state: &mut WithdrawalState) {
        // After a call without an answer, waiting would only delay the next error.
        if !state.claim.is_in_doubt() {
            state.first_attempt = Some(self.dropped.add(state.name(), state.is_lease));
        }
    }

    pub(super) fn enqueue(&self, state: WithdrawalState) {
        locked(&self.queued).push(state);
    }

    pub(super) fn take_queued(&self) -> Vec<WithdrawalState> {
        mem::take(&mut *locked(&self.queued))
    }

    /// Waits until another background release may be in flight.
    pub(super) async fn turn(&self) -> SemaphorePermit<'_> {
        self.turns.acquire().await.expect("BUG: the semaphore is never closed")
    }

    /// Tracks the store's answers, for the timeouts of releases.
    pub(super) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Stops counting a withdrawal, unless it is settled already. Returns true if it was the last one.
    pub(super) fn settle(&self, state: &mut WithdrawalState, how: Settlement) -> bool {
        if state.settled {
            return false;
        }
        state.settled = true;
        // Leases go first, so that their count and flag are final once closing has ended.
        let mut was_last_lease = false;
        if state.is_lease {
            if how == Settlement::GaveUp {
                self.has_failed_release.store(true, Ordering::SeqCst);
            }
            was_last_lease = self.unsettled_leases.fetch_sub(1, Ordering::SeqCst) == 1;
        }
        let unsettled = self.unsettled.fetch_sub(1, Ordering::SeqCst);
        debug_assert!(unsettled > 0, "each withdrawal is counted once, until it is settled");
        let was_last = unsettled == 1;
        if was_last || was_last_lease {
            self.settled.notify_waiters();
        }
        was_last
    }

    pub(super) fn has_unsettled(&self, releases: Releases) -> bool {
        let count = match releases {
            Releases::All => &self.unsettled,
            Releases::OfGuards => &self.unsettled_leases,
        };
        count.load(Ordering::SeqCst) > 0
    }

    /// True if the release of a lease is pending, or has been given up.
    pub(super) fn has_unconfirmed_release(&self) -> bool {
        // The count is read first, because a release sets the flag before it stops counting.
        self.has_unsettled(Releases::OfGuards) || self.has_failed_release.load(Ordering::SeqCst)
    }

    /// Completes when these withdrawals are settled.
    pub(super) async fn drained(&self, releases: Releases, ensure_task: impl Fn()) {
        loop {
            // Subscribed before the check, so that a change in between is not missed.
            let settled = self.settled.notified();
            if !self.has_unsettled(releases) {
                return;
            }
            // The task may have ended with its runtime, and left withdrawals behind.
            ensure_task();
            settled.await;
        }
    }

    /// True if a background release of `name` has not had its first attempt.
    pub(super) fn is_releasing(&self, name: &LockName) -> bool {
        self.dropped.is_pending(name)
    }

    /// Completes when these background releases of `name` have had their first attempt.
    pub(super) async fn attempted(&self, name: &LockName, releases: Releases) {
        self.dropped.attempted(name, releases).await;
    }
}

/// Why closing need not wait for a withdrawal any longer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Settlement {
    /// The store has answered, or a later claim of the same holder has taken over.
    Confirmed,
    GaveUp,
}
