//! Timeouts and panic handling for store calls.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::coop::unconstrained;

use crate::types::{Effect, Error, ErrorKind, Result};

/// How long the core waits for one call to a store, unless the application sets another limit: 5 seconds.
pub const DEFAULT_CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Awaits `call`; `None` if it takes longer than `limit`.
pub(crate) fn answer_within<T>(
    limit: Duration,
    doing: &str,
    call: impl Future<Output = Result<T>>,
) -> impl Future<Output = Option<Result<T>>> {
    answer_with_extensions(limit, || Duration::ZERO, doing, call)
}

/// Like [`answer_within`], but whenever the time is up, `extension` says how much longer to wait.
pub(crate) async fn answer_with_extensions<T>(
    limit: Duration,
    mut extension: impl FnMut() -> Duration,
    doing: &str,
    call: impl Future<Output = Result<T>>,
) -> Option<Result<T>> {
    let mut call = pin!(call);
    // A store that answers at once needs no timer.
    let mut timer = pin!(None);
    poll_fn(|context| {
        // The call is polled first, so that an answer that has arrived is never reported as a timeout.
        if let Poll::Ready(answer) = poll_call(doing, call.as_mut(), context) {
            return Poll::Ready(Some(answer));
        }
        if timer.is_none() {
            // A call that exhausts the task's cooperative budget must not delay its timeout.
            timer.set(Some(unconstrained(tokio::time::sleep(limit))));
        }
        while timer.as_mut().as_pin_mut().is_some_and(|timer| timer.poll(context).is_ready()) {
            let time_left = extension();
            if time_left.is_zero() {
                return Poll::Ready(None);
            }
            timer.set(Some(unconstrained(tokio::time::sleep(time_left))));
        }
        Poll::Pending
    })
    .await
}

/// Awaits `call`, turning a panic into an error with unknown effect so that it does not end the engine. Only
/// the call unwinds, never the store.
pub(crate) async fn catch_panic<T>(doing: &str, call: impl Future<Output = Result<T>>) -> Result<T> {
    let mut call = pin!(call);
    poll_fn(|context| poll_call(doing, call.as_mut(), context)).await
}

fn poll_call<T>(
    doing: &str,
    call: Pin<&mut impl Future<Output = Result<T>>>,
    context: &mut Context<'_>,
) -> Poll<Result<T>> {
    match catch_unwind(AssertUnwindSafe(|| call.poll(context))) {
        Ok(poll) => poll,
        Err(_) => Poll::Ready(Err(panicked(doing))),
    }
}

fn panicked(doing: &str) -> Error {
    let text = format!("the store panicked during {doing}; the outcome is unknown");
    Error::new(ErrorKind::Protocol, Effect::Unknown, text)
}
