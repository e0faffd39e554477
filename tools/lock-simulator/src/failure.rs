//! [`Failure`]: the most serious rule that a run has broken, and the macros that mark each check with its class.
//!
//! | check | class | the run |
//! |---|---|---|
//! | `assert_safe!`, or a panic in the product | safety | ends |
//! | `assert_progress!` | progress | continues, so that a miss cannot hide a later violation of safety |
//! | a panic in the simulator, such as the `unwrap` of a call that must succeed | progress | ends, because it lacks that result |
//!
//! *Safety* is exclusion, the lease on the servers, tokens, fences, holds and repeated jobs. *Progress* is everything
//! else, including order and the truth of errors. In real time, a stall can explain the failure of a check that compares
//! times. Those use `assert_safe_unless_stalled!` and `assert_timely!`, which in paused time are the same as the two above.
//!
//! Both tokio and the engine catch panics, so a failed assertion in a task or a store would go unnoticed. A panic hook
//! sees them all.

use std::cell::RefCell;
use std::fmt;
use std::panic::{self, AssertUnwindSafe, Location, PanicHookInfo};
use std::path::Path;
use std::sync::{Arc, Mutex, Once};

use libtest_mimic::Failed;
use lock_core::kit::{is_time_simulated, locked};
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) struct Failure {
    pub(crate) class: Class,
    pub(crate) message: String,
    /// The file and line of the assertion.
    pub(crate) location: String,
    pub(crate) at: Instant,
}

/// From the least to the most serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    /// A time bound in real time, which a slow machine could explain.
    Timing,
    Progress,
    Safety,
}

#[derive(Default)]
struct Run {
    /// The first failure of the most serious class so far.
    failure: Option<Failure>,
    panicked: Arc<Notify>,
}

thread_local! {
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

/// The first panic on a thread without a run. In real time, all seeds share the library's background thread.
static OTHER_THREADS: Mutex<Option<Failure>> = Mutex::new(None);

/// Calls `$report` with the message unless the condition holds.
macro_rules! check {
    ($report:ident, $condition:expr, $($message:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            $crate::failure::$report(format!($($message)+));
        }
    }};
}

macro_rules! check_eq {
    ($report:ident, $found:expr, $expected:expr, $($message:tt)+) => {
        match (&$found, &$expected) {
            (found, expected) => $crate::failure::check!(
                $report,
                *found == *expected,
                "{}: found {found:?}, expected {expected:?}",
                format_args!($($message)+)
            ),
        }
    };
}

macro_rules! assert_safe {
    ($($arguments:tt)+) => { $crate::failure::check!(violate, $($arguments)+) };
}

macro_rules! assert_safe_eq {
    ($($arguments:tt)+) => { $crate::failure::check_eq!(violate, $($arguments)+) };
}

macro_rules! assert_safe_unless_stalled {
    ($($arguments:tt)+) => { $crate::failure::check!(violate_bound, $($arguments)+) };
}

macro_rules! assert_progress {
    ($($arguments:tt)+) => { $crate::failure::check!(miss, $($arguments)+) };
}

macro_rules! assert_progress_eq {
    ($($arguments:tt)+) => { $crate::failure::check_eq!(miss, $($arguments)+) };
}

macro_rules! assert_timely {
    ($($arguments:tt)+) => { $crate::failure::check!(miss_bound, $($arguments)+) };
}

pub(crate) use {
    assert_progress, assert_progress_eq, assert_safe, assert_safe_eq, assert_safe_unless_stalled, assert_timely, check,
    check_eq,
};

/// Ends the run with a violation of safety.
#[track_caller]
pub(crate) fn violate(message: String) -> ! {
    report(Class::Safety, &message);
    panic!("{message}");
}

#[track_caller]
pub(crate) fn violate_bound(message: String) {
    if is_time_simulated() {
        violate(message);
    }
    report(Class::Timing, &message);
}

/// Notes a miss of progress.
#[track_caller]
pub(crate) fn miss(message: String) {
    report(Class::Progress, &message);
}

#[track_caller]
pub(crate) fn miss_bound(message: String) {
    report(if is_time_simulated() { Class::Progress } else { Class::Timing }, &message);
}

#[track_caller]
fn report(class: Class, message: &str) {
    let failure = Failure::new(class, message, Location::caller());
    if !note_in_run(failure) {
        panic!("{message}");
    }
}

/// Returns false if this thread has no run.
fn note_in_run(failure: Failure) -> bool {
    RUN.with_borrow_mut(|run| {
        let Some(run) = run else { return false };
        if run.failure.as_ref().is_none_or(|earlier| earlier.class < failure.class) {
            run.failure = Some(failure);
        }
        true
    })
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
    assert!(result.is_ok() || run.failure.is_some(), "the hook missed a panic");
    run.failure
}

pub(crate) fn take_from_other_threads() -> Option<Failure> {
    locked(&OTHER_THREADS).take()
}

fn install_hook() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let panicked = RUN.with_borrow(|run| run.as_ref().map(|run| run.panicked.clone()));
        if let Some(panicked) = panicked {
            note_in_run(failure_of(info));
            panicked.notify_one();
        } else {
            locked(&OTHER_THREADS).get_or_insert(failure_of(info));
            previous(info);
        }
    }));
}

fn failure_of(info: &PanicHookInfo<'_>) -> Failure {
    let payload = info.payload();
    let message = match payload.downcast_ref::<String>() {
        Some(message) => message.as_str(),
        None => payload.downcast_ref::<&str>().copied().unwrap_or("a panic without a message"),
    };
    let location = info.location().expect("every panic has a location");
    let own_directory = Path::new(file!()).parent().expect("this file is in a directory");
    let is_own = Path::new(location.file()).starts_with(own_directory);
    Failure::new(if is_own { Class::Progress } else { Class::Safety }, message, location)
}

impl Failure {
    fn new(class: Class, message: &str, location: &Location<'_>) -> Failure {
        Failure { class, message: message.to_owned(), location: location.to_string(), at: Instant::now() }
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Class::Timing => "timing",
            Class::Progress => "progress",
            Class::Safety => "safety",
        })
    }
}

/// A scripted test of this module.
pub(crate) fn check_that_no_miss_hides_a_violation(runtime: &Runtime) -> Result<(), Failed> {
    let class_of = |run: fn()| {
        let failure = capture(runtime, async {
            assert_progress!(false, "the first miss");
            assert_timely!(false, "the second miss");
            run();
        });
        failure.map(|failure| (failure.class, failure.message))
    };
    assert_eq!(class_of(|| {}), Some((Class::Progress, "the first miss".into())));
    assert_eq!(class_of(|| panic!("a result is missing")), Some((Class::Progress, "the first miss".into())));
    assert_eq!(class_of(|| assert_safe!(false, "two holders")), Some((Class::Safety, "two holders".into())));
    assert_eq!(class_of(|| assert_safe_unless_stalled!(false, "too early")), Some((Class::Safety, "too early".into())));

    let panic_in_product = || {
        let claim = lock_core::Claim::new("job".parse().unwrap(), std::time::Duration::from_secs(1));
        claim.store_state(|| 0_u8);
        claim.store_state(|| 0_u16);
    };
    assert_eq!(class_of(panic_in_product).map(|(class, _)| class), Some(Class::Safety));
    Ok(())
}
