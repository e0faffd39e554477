//! [`Progress`]: distinguishes a queued call from one whose response was lost.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::call::answer_within;
use crate::types::{Moment, Result};

/// Tracks the responses to one kind of call.
///
/// Thousands of simultaneous calls queue up in the client or the server, and the last may wait longer than the
/// call timeout. It is not lost while the store is still responding to earlier calls.
#[derive(Default)]
pub(super) struct Progress {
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
            let answers = self.answers.load(Ordering::Relaxed);
            if let Some(answer) = answer_within(timeout, doing, call.as_mut()).await {
                if answer.is_ok() {
                    self.answers.fetch_add(1, Ordering::Relaxed);
                    self.newest_answered.fetch_max(began.as_nanos(), Ordering::Relaxed);
                }
                return Some(answer);
            }
            timeout = limit / EXTENSIONS_PER_LIMIT;
            let is_overtaken = self.newest_answered.load(Ordering::Relaxed) > began.after(timeout).as_nanos();
            if is_overtaken || self.answers.load(Ordering::Relaxed) == answers {
                return None;
            }
        }
    }
}
