//! [`Lifecycle`]: how far a handle has shut down, and how many leases it still has.
//!
//! | phase | begins with | campaigns, schedules and callers without a lease | acquisitions of running work | guards |
//! |---|---|---|---|---|
//! | `Open` | | run | run | valid |
//! | `Draining` | `shutdown` | end | run | valid |
//! | `Closed` | `close`, or the end of the last lease while draining | end | end | valid |
//! | `Revoked` | the end of the grace period, or of all work before that | end | end | report a loss |
//!
//! The phase only advances, and may skip phases. No phase releases a lease: only its guard does, so a lock is never
//! free while its work runs.
//!
//! All accesses are `SeqCst`. One side writes the phase and then reads the count, and the other does the reverse, so
//! at least one of them sees the other's write.

use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use tokio::sync::Notify;

use crate::types::{Error, ErrorKind, Result};

/// The phases of a handle, in order.
#[derive(Clone, Copy)]
pub(crate) enum Phase {
    Draining = 1,
    Closed,
    Revoked,
}

/// The phase of a handle, and the number of its leases.
#[derive(Default)]
pub(crate) struct Lifecycle {
    /// A [`Phase`], or zero while the handle is open.
    phase: AtomicU8,
    advanced: Notify,
    /// The number of guards that may have work running, including those whose lease is lost.
    leases: AtomicUsize,
    /// Notified when `leases` reaches zero, unless the handle is open.
    idle: Notify,
}

impl Lifecycle {
    /// Enters `phase`, unless a later one has begun.
    pub(crate) fn advance(&self, phase: Phase) {
        self.phase.fetch_max(phase as u8, Ordering::SeqCst);
        self.advanced.notify_waiters();
    }

    /// Starts draining. A handle without leases has no work to wait for, and closes at once.
    pub(crate) fn drain(&self) {
        self.advance(Phase::Draining);
        if self.leases() == 0 {
            self.advance(Phase::Closed);
        }
    }

    /// Returns true if `phase` or a later one has begun.
    pub(crate) fn has_reached(&self, phase: Phase) -> bool {
        self.phase.load(Ordering::SeqCst) >= phase as u8
    }

    /// Completes when `phase` or a later one has begun.
    pub(crate) async fn reached(&self, phase: Phase) {
        loop {
            // Subscribed before the check, so that a change in between is not missed.
            let advanced = self.advanced.notified();
            if self.has_reached(phase) {
                return;
            }
            advanced.await;
        }
    }

    /// Fails if `phase` or a later one has begun.
    pub(crate) fn refuse_from(&self, phase: Phase) -> Result<()> {
        if self.has_reached(phase) { Err(self.refusal()) } else { Ok(()) }
    }

    /// Runs `wait`, but drops it and fails once the handle is no longer open.
    pub(crate) async fn while_open<T>(&self, wait: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.reached(Phase::Draining) => Err(self.refusal()),
            result = wait => result,
        }
    }

    /// The error for a call that the current phase does not allow.
    pub(crate) fn refusal(&self) -> Error {
        let state = if self.has_reached(Phase::Closed) { "closed" } else { "shutting down" };
        Error::refused(ErrorKind::Closed, format!("this lock handle is {state}"))
    }

    pub(crate) fn leases(&self) -> usize {
        self.leases.load(Ordering::SeqCst)
    }

    pub(crate) fn add_lease(&self) {
        self.leases.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn remove_lease(&self) {
        let leases = self.leases.fetch_sub(1, Ordering::SeqCst);
        debug_assert!(leases > 0, "each lease is removed once, after it was added");
        if leases == 1 && self.has_reached(Phase::Draining) {
            // Closed here and not by the waiting task, or a loop could take its next lock first, again and again.
            self.advance(Phase::Closed);
            self.idle.notify_waiters();
        }
    }

    /// Completes when the handle is closed and has no lease.
    pub(crate) async fn drained(&self) {
        // A lease that is counted after this point sees the phase, and starts no work.
        self.reached(Phase::Closed).await;
        loop {
            let idle = self.idle.notified();
            if self.leases() == 0 {
                return;
            }
            idle.await;
        }
    }
}
