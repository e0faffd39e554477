//! [`RuntimeEnd`]: makes the end of a caller's runtime wait for the withdrawals that began on it.
//!
//! A program usually exits as soon as its runtime has ended, and that stops the background thread. A guard that `main`
//! has just dropped would then stay held for its TTL. Also, a call that began on the runtime uses its timers, which
//! panic if another thread polls them after the end.
//!
//! Tokio has no hook for a runtime's end, but it drops all tasks before it stops its timers. So the destructor of an idle
//! task does the waiting. Tokio does not promise that order; `scripts/check-tokio.sh` tests it.
//!
//! For example, `main` returns while its request is in flight:
//!
//! 1. The dropped future hands the request to the background thread, and the runtime's end starts to wait.
//! 2. The reply arrives. If it needs the runtime's own sockets, it never does, and the request is cancelled at 1 s.
//! 3. The background thread attempts the release. The runtime ends when that succeeds or fails, or else at 2 s.
//!
//! Tasks are dropped in no particular order. If one drops its guard after the idle task has gone, it waits right there.
//! Other tasks may still exist during a wait, so a release must not need anything that they hold.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, Id};
use tokio::sync::Notify;

use crate::contract::{Claim, StoreCall};
use crate::types::{Effect, Error, ErrorKind};

/// The longest delay of a runtime's end, for all withdrawals together. Only a slow or silent store uses it up.
const MAX_DELAY: Duration = Duration::from_secs(2);

/// How much of that delay the calls in flight get. Cancelling them at once would repeat a release, or let it overtake
/// its request.
const MAX_CALL_DELAY: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_micros(250);

/// An engine's value for one runtime. The runtime's end drops it, which blocks the thread.
#[derive(Default)]
pub(super) struct RuntimeEnd {
    awaited_attempts: Counter,
    calls: Arc<MovedCalls>,
}

/// The calls that began on the runtime, and continue elsewhere.
#[derive(Default)]
struct MovedCalls {
    are_cancelled: AtomicBool,
    cancelled: Notify,
    running_polls: Counter,
}

impl RuntimeEnd {
    /// Delays the runtime's end until the result is dropped.
    pub(super) fn delay(&self) -> Counted {
        self.awaited_attempts.add()
    }

    /// Lets a call that began on this runtime continue on another. It fails before this runtime's timers stop.
    pub(super) fn cancel_at_end<T: 'static>(&self, claim: &Claim, mut call: StoreCall<T>) -> StoreCall<T> {
        let calls = self.calls.clone();
        let claim = claim.clone();
        Box::pin(async move {
            // Subscribed before the check, so that a cancellation in between is not missed.
            let mut cancelled = pin!(calls.cancelled.notified());
            poll_fn(|context| {
                // Counted before the check. `cancel_calls` does the reverse, so one of the two sees the other.
                let _poll = calls.running_polls.add();
                if calls.are_cancelled.load(Ordering::SeqCst) || cancelled.as_mut().poll(context).is_ready() {
                    claim.set_stranded();
                    let text = "the runtime shut down during a call to the store; the outcome is unknown";
                    return Poll::Ready(Err(Error::new(ErrorKind::Cancelled, Effect::Unknown, text)));
                }
                call.as_mut().poll(context)
            })
            .await
        })
    }

    /// Waits for the attempts, until the runtime's end has been delayed by `limit` in all.
    fn wait_for_attempts(&self, limit: Duration) {
        // This value is also dropped with its engine, on a runtime that continues. That must not start the clock.
        if self.awaited_attempts.is_zero() {
            return;
        }
        let until = first_wait() + limit;
        while !self.awaited_attempts.is_zero() && Instant::now() < until {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// When this returns, no moved call is being polled, or ever will be again.
    fn cancel_calls(&self) {
        self.calls.are_cancelled.store(true, Ordering::SeqCst);
        self.calls.cancelled.notify_waiters();
        while !self.calls.running_polls.is_zero() {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for RuntimeEnd {
    fn drop(&mut self) {
        self.wait_for_attempts(MAX_CALL_DELAY);
        self.cancel_calls();
        self.wait_for_attempts(MAX_DELAY);
    }
}

/// When this thread first delayed the end of the current runtime. Without it, each engine and each dropped task would
/// add two seconds. The workers of a runtime wait side by side, so they need no common clock.
fn first_wait() -> Instant {
    thread_local! {
        static FIRST_WAIT: Cell<Option<(Option<Id>, Instant)>> = const { Cell::new(None) };
    }
    // There is none if the runtime is itself a thread-local value that is being destroyed.
    let current = Handle::try_current().ok().map(|runtime| runtime.id());
    if let Some((runtime, began)) = FIRST_WAIT.get()
        && runtime == current
    {
        return began;
    }
    let now = Instant::now();
    FIRST_WAIT.set(Some((current, now)));
    now
}

#[derive(Default)]
struct Counter(Arc<AtomicUsize>);

/// Counts as one in its [`Counter`] until it is dropped.
pub(super) struct Counted(Arc<AtomicUsize>);

impl Counter {
    fn add(&self) -> Counted {
        self.0.fetch_add(1, Ordering::SeqCst);
        Counted(self.0.clone())
    }

    fn is_zero(&self) -> bool {
        self.0.load(Ordering::SeqCst) == 0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
