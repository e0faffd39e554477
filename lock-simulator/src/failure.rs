//! [`Failure`]: the first panic of a run, or else its first missed time bound.
//!
//! Both tokio and the engine catch panics, so a failed assertion in a task or a store would go unnoticed. A panic hook
//! sees them all.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe, Location, PanicHookInfo};
use std::sync::{Arc, Mutex, Once};

use lock_core::kit::locked;
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) struct Failure {
    pub(crate) message: String,
    /// The file and line of the assertion.
    pub(crate) location: String,
    pub(crate) at: Instant,
    /// True if a slow machine could explain it.
    pub(crate) is_missed_bound: bool,
}

#[derive(Default)]
struct Run {
    panic: Option<Failure>,
    missed_bound: Option<Failure>,
    panicked: Arc<Notify>,
}

thread_local! {
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

/// The first panic on a thread without a run. In real time, all seeds share the library's background thread.
static OTHER_THREADS: Mutex<Option<Failure>> = Mutex::new(None);

/// Like `assert!`, for a rule that holds only if the machine keeps up.
///
/// In real time the run continues, so that a missed bound cannot hide a later violation of safety.
macro_rules! assert_timely {
    ($condition:expr, $($message:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            $crate::failure::miss_bound(format!($($message)+));
        }
    }};
}
pub(crate) use assert_timely;

#[track_caller]
pub(crate) fn miss_bound(message: String) {
    if lock_core::internal::is_time_simulated() {
        panic!("{message}");
    }
    let location = Location::caller().to_string();
    let failure = Failure { message, location, at: Instant::now(), is_missed_bound: true };
    RUN.with_borrow_mut(|run| {
        run.as_mut().expect("time bounds are checked on the thread of their run").missed_bound.get_or_insert(failure);
    });
}

/// Runs `simulation` until it ends or anything on this thread panics.
pub(crate) fn capture(runtime: &Runtime, simulation: impl Future<Output = ()>) -> Option<Failure> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);
    let run = Run::default();
    let panicked = run.panicked.clone();
    RUN.set(Some(run));
    let until_panic = async {
        tokio::select! {
            biased;
            () = panicked.notified() => {}
            () = simulation => {}
        }
    };
    let result = panic::catch_unwind(AssertUnwindSafe(|| runtime.block_on(until_panic)));
    let run = RUN.take().unwrap();
    assert!(result.is_ok() || run.panic.is_some(), "the hook missed a panic");
    run.panic.or(run.missed_bound)
}

pub(crate) fn take_from_other_threads() -> Option<Failure> {
    locked(&OTHER_THREADS).take()
}

fn install_hook() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let failure = failure_of(info);
        RUN.with_borrow_mut(|run| match run {
            Some(run) => {
                run.panic.get_or_insert(failure);
                run.panicked.notify_one();
            }
            None => {
                locked(&OTHER_THREADS).get_or_insert(failure);
                previous(info);
            }
        });
    }));
}

fn failure_of(info: &PanicHookInfo<'_>) -> Failure {
    let payload = info.payload();
    let message = match payload.downcast_ref::<String>() {
        Some(message) => message.as_str(),
        None => payload.downcast_ref::<&str>().copied().unwrap_or("a panic without a message"),
    };
    let location = info.location().map(ToString::to_string).unwrap_or_default();
    Failure { message: message.to_owned(), location, at: Instant::now(), is_missed_bound: false }
}
