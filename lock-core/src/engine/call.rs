//! Timeouts and panic handling for store calls.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::coop::unconstrained;

use crate::types::{Effect, Error, ErrorKind, Moment, Result};

/// Awaits `call`; `None` if it takes longer than `limit`.
pub(crate) async fn answer_within<T>(
    limit: Duration,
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
        if let Some(timer) = timer.as_mut().as_pin_mut()
            && timer.poll(context).is_ready()
        {
            return Poll::Ready(None);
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

/// Tracks the responses to one kind of call.
///
/// Thousands of simultaneous calls queue up in the client or the server, and the last may wait longer than the
/// call timeout. It is not lost while the store is still responding to earlier calls.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of calls that have succeeded.
    answers: AtomicU64,
    /// The latest start time of a completed call, in nanoseconds.
    newest_answered: AtomicU64,
}

/// While other calls complete, a call's timeout is repeatedly extended by a quarter. Calls that start within
/// that time of each other may complete in any order.
const EXTENSIONS_PER_LIMIT: u32 = 4;

impl Progress {
    /// Awaits `call`, which started at `began`. Returns `None` if `limit` has passed and either no other call
    /// is completing or a later one has completed.
    pub(super) async fn answer_within<T>(
        &self,
        limit: Duration,
        doing: &str,
        began: Moment,
        call: impl Future<Output = Result<T>>,
    ) -> Option<Result<T>> {
        let mut call = pin!(call);
        let mut timeout = limit;
        loop {
            let answers_before = self.answers.load(Ordering::Relaxed);
            if let Some(answer) = answer_within(timeout, doing, call.as_mut()).await {
                if answer.is_ok() {
                    self.answers.fetch_add(1, Ordering::Relaxed);
                    self.newest_answered.fetch_max(began.as_nanos(), Ordering::Relaxed);
                }
                return Some(answer);
            }
            timeout = limit / EXTENSIONS_PER_LIMIT;
            let newest_answered = self.newest_answered.load(Ordering::Relaxed);
            let is_overtaken = newest_answered > began.after(timeout).as_nanos();
            let is_store_silent = self.answers.load(Ordering::Relaxed) == answers_before;
            if is_overtaken || is_store_silent {
                return None;
            }
        }
    }
}
