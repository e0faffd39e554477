//! [`RuntimeEnd`]: makes the end of a caller's runtime wait for the withdrawals that began on it.
//!
//! A program usually exits as soon as its runtime has ended, and that stops the background thread. A guard that `main`
//! has just dropped would then stay held for its TTL. So the end must wait for one attempt at each release.
//!
//! It must not wait while a task is left. A released lock has a new holder one round trip later, and a task that has not
//! been dropped yet still has its `kill_on_drop` child, which would work beside that holder. Nor should it wait longer
//! than necessary, because the program's threads work until the process exits.
//!
//! Tokio has no hook for a runtime's end, but the end has two steps that we can observe:
//!
//! 1. Tokio drops all tasks, in no particular order. The engine has spawned an idle one, which drops the [`RuntimeEnd`].
//!    That cancels the calls that began on this runtime, because their timers would panic after step 2. It also sets a
//!    timer. The release of each guard that these tasks drop is [held back](hold_back).
//! 2. Tokio stops its timers, and wakes each of them. Our timer's waker is a [`LastWait`], which starts those releases,
//!    and blocks the thread.
//!
//! Tokio does not promise that step 1 precedes step 2, or that it wakes the timers before the end is over.
//! `scripts/check-tokio.sh` tests both.
//!
//! For example, `main` returns while task A holds a guard and awaits task B, which runs a child process. Task C awaits
//! the reply to a release. The store is 20 ms away.
//!
//! - At 0 ms, tokio drops A, whose release is held back. It drops C, whose call is cancelled. That call may or may
//!   not have reached the store, so the background thread repeats it. It drops B, which kills the child.
//! - Still at 0 ms, tokio wakes the timer. A's release starts, and so does the wait.
//! - At 20 ms, both releases are answered, and the runtime ends. On a silent store, it would end at 2 s.
//!
//! A guard can be dropped after the idle task. It then gets a new `RuntimeEnd`, which is dropped at once and sets another
//! timer. Blocking work can even drop a guard after step 2. No task is left by then, so that thread waits in place.
//!
//! # Limits
//!
//! A program avoids these by awaiting its work and `Locks::shutdown` before the runtime ends.
//!
//! - A guard or call that is dropped outside its runtime, as after `block_on` has returned, is not waited for. The call
//!   can print a panic when that runtime ends.
//! - A cancelled request may be applied after its release, which can take another connection. Its lock or queue entry
//!   then stays until it expires.
//! - Blocking work that calls `release` through `Handle::block_on` after step 2 prints a panic and fails, because the
//!   timers have stopped. The lock is still released.
//! - With tokio's unstable `enable_alt_timer`, the end can print a panic, or skip its wait.

use std::cell::Cell;
use std::future::poll_fn;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, Id};
use tokio::sync::{Notify, oneshot};
use tokio::time::Sleep;

use crate::contract::{Claim, StoreCall};
use crate::support::runtime;
use crate::types::sync::locked;
use crate::types::{Effect, Error, ErrorKind};

/// The longest delay of a runtime's end, for all withdrawals together. A silent store uses it up, and so can
/// dozens of releases that each remove an abandonment mark. It also limits how long a release is held back.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_micros(250);

/// The releases that wait for the last task of a runtime. Dropping a sender starts one.
///
/// All engines share it. Tokio wakes the timers one by one, so the first [`LastWait`] must start every release.
static HELD_BACK: Mutex<Vec<(Id, oneshot::Sender<()>)>> = Mutex::new(Vec::new());

/// If the caller is a task that an ending runtime drops, the result completes when that runtime's last task is gone.
pub(super) fn hold_back() -> Option<oneshot::Receiver<()>> {
    // This spares the probe for a guard that `main` drops.
    tokio::task::try_id()?;
    let ending = runtime::current_unless_for_engine().filter(runtime::is_ending)?;
    let (sender, last_task) = oneshot::channel();
    locked(&HELD_BACK).push((ending.id(), sender));
    Some(last_task)
}

/// An engine's value for one runtime. The runtime's end drops it.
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
    pub(super) fn cancel_at_end<T: 'static>(
        &self,
        origin: &Handle,
        claim: &Claim,
        mut call: StoreCall<T>,
    ) -> StoreCall<T> {
        let calls = self.calls.clone();
        let origin = origin.clone();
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
                let answer = call.as_mut().poll(context);
                // The end may drop the call's connection before it drops this value. On a live runtime, a failed call is
                // not stranded: its holder may have moved to another process, whose lease a repetition would resume.
                let is_unknown = matches!(&answer, Poll::Ready(Err(error)) if error.may_have_taken_effect());
                if is_unknown && runtime::is_ending(&origin) {
                    claim.set_stranded();
                }
                answer
            })
            .await
        })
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
        self.cancel_calls();
        // This value is also dropped with its engine, on a runtime that continues. That must not start the clock.
        if self.awaited_attempts.is_zero() {
            return;
        }
        let wait = Arc::new(LastWait {
            attempts: mem::take(&mut self.awaited_attempts),
            // There is none if the runtime is itself a thread-local value that is being destroyed.
            runtime: Handle::try_current().ok().map(|runtime| runtime.id()),
            timer: Mutex::default(),
        });
        // Tokio panics if another thread stops the timers just now, or if its unstable alternative timer is in use.
        let is_deferred = catch_unwind(AssertUnwindSafe(|| wait.defer())).unwrap_or(false);
        if !is_deferred {
            wait.block();
        }
    }
}

/// The wait for the attempts of one [`RuntimeEnd`]. Waking it blocks the thread that wakes it.
struct LastWait {
    attempts: Counter,
    runtime: Option<Id>,
    /// The timer has this value as its waker. That cycle keeps both alive until the timer fires.
    timer: Mutex<Option<Pin<Box<Sleep>>>>,
}

impl LastWait {
    /// Arranges to be woken when the current runtime stops its timers. Returns false if they do not run.
    fn defer(self: &Arc<Self>) -> bool {
        if !runtime::has_timers() {
            return false;
        }
        // Its deadline does not matter, because an ending runtime fires no timer before it stops them all.
        let mut timer = Box::pin(tokio::time::sleep(MAX_DELAY));
        // Polling a timer panics if the timers have stopped. A reset registers it too, but then only fires it.
        let deadline = timer.deadline();
        timer.as_mut().reset(deadline);
        if timer.is_elapsed() {
            return false;
        }
        let waker = Waker::from(self.clone());
        if timer.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            return false;
        }
        *locked(&self.timer) = Some(timer);
        true
    }

    fn block(&self) {
        locked(&HELD_BACK).retain(|(runtime, _)| Some(*runtime) != self.runtime);
        let until = first_wait(self.runtime) + MAX_DELAY;
        while !self.attempts.is_zero() && Instant::now() < until {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Wake for LastWait {
    fn wake(self: Arc<Self>) {
        self.block();
    }
}

/// When this thread first waited at the end of this runtime. Without it, each guard that blocking work drops after the
/// timers have stopped would add two seconds. Threads wait side by side, so they need no common clock.
fn first_wait(current: Option<Id>) -> Instant {
    thread_local! {
        static FIRST_WAIT: Cell<Option<(Option<Id>, Instant)>> = const { Cell::new(None) };
    }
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
