//! The runtimes that leases depend on: the library's own background runtime, and those of its
//! callers.
//!
//! A lease must not depend on the runtime that happened to acquire first: that one may be idle,
//! between two calls of `block_on`, or have ended. So all work without a caller (renewals, and releases of dropped
//! guards) runs on [`background`], a single-threaded runtime that starts on first use and lives as long as the process.
//!
//! An application's call runs on its own runtime, over connections that belong to it
//! ([`PerRuntime`]): a reply that crosses to another thread costs about as much as the store's own
//! work. A caller without a tokio runtime, or with one without timers, is served by the background
//! runtime.
//!
//! If a test has paused tokio's clock, the background work runs on the test's runtime and follows its clock.

use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use pin_project_lite::pin_project;
use tokio::runtime::{Builder, Handle, Id};
use tokio::task::{AbortHandle, JoinHandle};

use crate::support::erased;
use crate::types::sync::locked;
use crate::types::{Effect, Error, ErrorKind, Result};

/// The background runtime: one thread, which the first use starts, and which lives as long as the
/// process.
///
/// It is for work without a caller, and must never be blocked.
///
/// # Errors
///
/// [`Unavailable`](ErrorKind::Unavailable) if the system cannot provide its thread or file descriptors.
pub fn background() -> Result<Handle> {
    static STARTING: Mutex<()> = Mutex::new(());
    if let Some(handle) = BACKGROUND.get() {
        return Ok(handle.clone());
    }
    let _alone = locked(&STARTING);
    if let Some(handle) = BACKGROUND.get() {
        return Ok(handle.clone());
    }
    let handle = start().map_err(|error| {
        let text = format!("cannot start the leasehold background thread: {error}");
        Error::new(ErrorKind::Unavailable, Effect::None, text)
    })?;
    Ok(BACKGROUND.get_or_init(|| handle).clone())
}

static BACKGROUND: OnceLock<Handle> = OnceLock::new();

fn start() -> std::io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new()
        .name("leasehold".into())
        .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(handle)
}

/// The runtime for work without a caller: the background runtime, or that of a test that has set
/// tokio's clock.
pub(crate) fn for_engine() -> Result<Handle> {
    match Handle::try_current() {
        Ok(current) if is_clock_of_test() => Ok(current),
        _ => background(),
    }
}

/// The current runtime, unless it is the one for work without a caller.
pub(crate) fn current_unless_for_engine() -> Option<Handle> {
    let current = Handle::try_current().ok()?;
    let is_background = BACKGROUND.get().is_some_and(|background| background.id() == current.id());
    if is_background || is_clock_of_test() { None } else { Some(current) }
}

/// True if there is a current runtime, and its timers can be used.
pub(crate) fn has_timers() -> bool {
    Handle::try_current().is_ok_and(|current| is_complete(current.id()))
}

/// True if this runtime has begun to drop its tasks.
///
/// Tokio has no method for that, but such a runtime cancels a new task before `spawn` returns.
pub(crate) fn is_ending(runtime: &Handle) -> bool {
    let task = erased::spawn(runtime, Box::pin(std::future::pending::<()>()));
    let is_cancelled = task.is_finished();
    task.abort();
    is_cancelled
}

/// True if tokio's clock was paused, and so is not the system's.
///
/// A running clock is never taken for a paused one. The opposite can happen where the system's clock is coarse, if the
/// call falls into the one step in which both clocks agree: 100 ns on Windows. Background work then runs in real time,
/// so the test can time out or lose its leases.
pub(crate) fn is_clock_of_test() -> bool {
    // Only a running clock can enclose two readings of the system's. One reading could equal a paused clock, which
    // the system's overtakes now and then.
    let before = tokio::time::Instant::now().into_std();
    let first = std::time::Instant::now();
    let second = std::time::Instant::now();
    let after = tokio::time::Instant::now().into_std();
    first < before || after < second
}

/// The runtime for a caller's work: the current one if it is complete, otherwise the background
/// runtime.
///
/// # Errors
///
/// As for [`background`].
pub fn for_caller() -> Result<Handle> {
    match Handle::try_current() {
        Ok(current) if is_complete(current.id()) => Ok(current),
        _ => background(),
    }
}

/// The runtime on which a caller's work is spawned. There is no fallback to the background runtime, where the
/// work could delay renewals.
pub(crate) fn for_work() -> Result<Handle> {
    Handle::try_current().map_err(|_| {
        Error::invalid_config(
            "cannot spawn the work outside a tokio runtime; move the guard or pass into a thread instead",
        )
    })
}

/// Waits for spawned work, and resumes its panic.
pub(crate) async fn join<T>(task: JoinHandle<T>) -> Result<T> {
    task.await.map_err(|error| match error.try_into_panic() {
        Ok(panic) => resume_unwind(panic),
        Err(_) => Error::new(ErrorKind::Cancelled, Effect::Unknown, "the runtime shut down before the work had ended"),
    })
}

/// Runs `future` wherever it is polled: with the current runtime if it is complete, otherwise with
/// the timers and connections of the background runtime.
pub(crate) fn on_any_runtime<F: Future>(future: F) -> OnAnyRuntime<F> {
    OnAnyRuntime { future }
}

pin_project! {
    /// Future of [`on_any_runtime`]. An `async fn` would store `future` twice, as its argument and as a
    /// local variable, and every acquire would copy it.
    pub(crate) struct OnAnyRuntime<F> {
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for OnAnyRuntime<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let future = self.project().future;
        if Handle::try_current().is_ok_and(|current| is_complete(current.id())) {
            return future.poll(context);
        }
        let background = background().ok();
        let _inside = background.as_ref().map(Handle::enter);
        future.poll(context)
    }
}

/// True if the current runtime, which has this id, is complete: it has timers and, where this
/// library needs them, sockets.
fn is_complete(current: Id) -> bool {
    thread_local! {
        static LAST: Cell<Option<(Id, bool)>> = const { Cell::new(None) };
    }
    if BACKGROUND.get().is_some_and(|background| background.id() == current) {
        return true;
    }
    if let Some((id, complete)) = LAST.get()
        && id == current
    {
        return complete;
    }
    let complete = probe();
    LAST.set(Some((current, complete)));
    complete
}

/// Tokio reports only by a panic that a runtime has no timers or sockets. That panic is printed although it is caught,
/// and it is fatal with `panic = "abort"`.
fn probe() -> bool {
    catch_unwind(AssertUnwindSafe(|| {
        drop(tokio::time::sleep(Duration::ZERO));
        // A test with a simulated clock needs no sockets.
        #[cfg(feature = "net")]
        if !is_clock_of_test() {
            drop(socket());
        }
    }))
    .is_ok()
}

#[cfg(feature = "net")]
fn socket() -> std::io::Result<tokio::net::UdpSocket> {
    let socket = std::net::UdpSocket::bind("127.0.0.1:0")?;
    socket.set_nonblocking(true)?;
    tokio::net::UdpSocket::from_std(socket)
}

/// One value per runtime: the connections of a store, which work only while the runtime that made
/// them is driven.
///
/// The value of a runtime is dropped when that runtime ends.
pub struct PerRuntime<T> {
    make: Box<dyn Fn() -> T + Send + Sync>,
    values: Arc<Mutex<Vec<Value<T>>>>,
}

struct Value<T> {
    runtime: Id,
    value: Arc<T>,
    /// Task that is dropped when the runtime ends.
    sentinel: Option<AbortHandle>,
}

impl<T: Send + Sync + 'static> PerRuntime<T> {
    /// Creates an empty set. `make` creates each runtime's value on first use.
    pub fn new(make: impl Fn() -> T + Send + Sync + 'static) -> PerRuntime<T> {
        PerRuntime { make: Box::new(make), values: Arc::default() }
    }

    /// The value of the current runtime, or of the [`background`] runtime if there is no current
    /// one with timers and sockets.
    ///
    /// # Errors
    ///
    /// As [`background`].
    pub fn get(&self) -> Result<Arc<T>> {
        Ok(self.of(&for_caller()?))
    }

    /// The value of this runtime. If it is ending and has no value, the caller becomes the only owner of a new one.
    pub(crate) fn of(&self, runtime: &Handle) -> Arc<T> {
        let id = runtime.id();
        if let Some(value) = self.known(id) {
            return value;
        }
        // Made without the lock, since `make` may ask for another value.
        let made = Arc::new((self.make)());
        let mut values = locked(&self.values);
        if let Some(known) = values.iter().find(|value| value.runtime == id) {
            return known.value.clone();
        }
        values.push(Value { runtime: id, value: made.clone(), sentinel: None });
        drop(values);
        self.watch(runtime, id);
        made
    }

    /// The values of all runtimes that have not ended.
    pub fn all(&self) -> Vec<Arc<T>> {
        locked(&self.values).iter().map(|value| value.value.clone()).collect()
    }

    fn known(&self, id: Id) -> Option<Arc<T>> {
        locked(&self.values).iter().find(|value| value.runtime == id).map(|value| value.value.clone())
    }

    /// Removes the value of a runtime when the runtime ends, which drops the tasks on it.
    fn watch(&self, runtime: &Handle, id: Id) {
        let end = RemoveOnEnd { runtime: id, values: Arc::downgrade(&self.values) };
        let waiting = async move {
            let _end = end;
            std::future::pending::<()>().await;
        };
        let sentinel = erased::spawn(runtime, Box::pin(waiting));
        // If there is no entry, the runtime has already ended.
        match locked(&self.values).iter_mut().find(|value| value.runtime == id) {
            Some(value) => value.sentinel = Some(sentinel.abort_handle()),
            None => sentinel.abort(),
        }
    }
}

/// Removes the value of a runtime; dropped when the runtime ends.
struct RemoveOnEnd<T> {
    runtime: Id,
    values: Weak<Mutex<Vec<Value<T>>>>,
}

impl<T> Drop for RemoveOnEnd<T> {
    fn drop(&mut self) {
        let Some(values) = self.values.upgrade() else { return };
        let mut values = locked(&values);
        let Some(index) = values.iter().position(|value| value.runtime == self.runtime) else { return };
        let gone = values.swap_remove(index);
        drop(values);
        drop(gone);
    }
}

impl<T> Drop for Value<T> {
    fn drop(&mut self) {
        if let Some(sentinel) = &self.sentinel {
            sentinel.abort();
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for PerRuntime<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(locked(&self.values).iter().map(|value| &value.value)).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    fn runtime() -> tokio::runtime::Runtime {
        Builder::new_current_thread().enable_all().build().expect("a runtime")
    }

    fn counted() -> PerRuntime<usize> {
        let made = AtomicUsize::new(0);
        PerRuntime::new(move || made.fetch_add(1, Ordering::SeqCst))
    }

    #[test]
    fn each_runtime_has_a_separate_value_until_shutdown() {
        let (one, other, values) = (runtime(), runtime(), counted());
        let get = |runtime: &tokio::runtime::Runtime| runtime.block_on(async { *values.get().expect("a value") });
        let (first, second) = (get(&one), get(&other));
        assert_ne!(first, second);
        assert_eq!((get(&one), get(&other)), (first, second));
        drop(one);
        assert_eq!(values.all(), [Arc::new(second)]);
    }

    #[test]
    fn caller_without_a_runtime_uses_the_background_value() {
        let values = counted();
        let outside = *values.get().expect("a value");
        let _inside = background().expect("a thread").enter();
        assert_eq!(*values.get().expect("a value"), outside);
    }

    #[test]
    fn runtime_without_timers_uses_the_background_value() {
        let values = counted();
        let outside = *values.get().expect("a value");
        let bare = Builder::new_current_thread().build().expect("a runtime");
        assert_eq!(bare.block_on(async { *values.get().expect("a value") }), outside);
    }

    #[test]
    fn a_value_that_is_dropped_leaves_no_task_behind() {
        let runtime = runtime();
        let values = counted();
        runtime.block_on(async { values.get().map(drop) }).expect("a value");
        assert_eq!(runtime.metrics().num_alive_tasks(), 1);
        drop(values);
        runtime.block_on(async { tokio::task::yield_now().await });
        assert_eq!(runtime.metrics().num_alive_tasks(), 0);
    }

    #[test]
    fn timers_work_without_a_runtime() {
        let mut waits = pin!(on_any_runtime(async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            7
        }));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let waited = loop {
            match waits.as_mut().poll(&mut context) {
                std::task::Poll::Ready(waited) => break waited,
                std::task::Poll::Pending => std::thread::yield_now(),
            }
        };
        assert_eq!(waited, 7);
    }

    #[tokio::test(start_paused = true)]
    async fn paused_clock_is_detected() {
        assert!(is_clock_of_test());
        assert_eq!(for_engine().expect("this one").id(), Handle::current().id());
    }

    #[tokio::test(start_paused = true)]
    async fn paused_clock_is_detected_while_the_system_clock_passes_it() {
        // Windows' clock has steps of 100 ns, so two readings can be equal. During the one step that equals the paused
        // clock, no reading can tell the clocks apart, as `is_clock_of_test` says.
        // There, this test excuses every call that spans the paused time, so only a finer clock tests that moment.
        let repeats_readings = (0..100_000).any(|_| std::time::Instant::now().elapsed().is_zero());
        for _ in 0..100 {
            let now = tokio::time::Instant::from_std(std::time::Instant::now());
            tokio::time::advance(now + Duration::from_micros(200) - tokio::time::Instant::now()).await;
            let paused = tokio::time::Instant::now().into_std();
            while std::time::Instant::now() < paused + Duration::from_micros(10) {
                let start = std::time::Instant::now();
                let is_detected = is_clock_of_test();
                let end = std::time::Instant::now();
                let clocks_agreed = repeats_readings && (start..=end).contains(&paused);
                assert!(is_detected || clocks_agreed, "{paused:?} was not detected between {start:?} and {end:?}");
            }
        }
    }

    #[test]
    fn paused_runtime_needs_no_sockets() {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
        runtime.block_on(async {
            let (start, clock) = (tokio::time::Instant::now(), std::time::Instant::now());
            on_any_runtime(async { tokio::time::sleep(Duration::from_secs(3600)).await }).await;
            assert!(start.elapsed() >= Duration::from_secs(3600));
            assert!(clock.elapsed() < Duration::from_secs(3600));
        });
    }

    #[tokio::test]
    async fn system_clock_is_not_detected_as_paused() {
        assert!((0..1000).all(|_| !is_clock_of_test()));
        assert_eq!(for_engine().expect("a thread").id(), background().expect("a thread").id());
    }
}
