//! [`Progress`]: tells a release that waits behind this engine's other calls from one that is lost.
//!
//! Thousands of simultaneous calls queue up in the client or the server, and the last may wait longer than the call
//! timeout. So a release keeps waiting:
//!
//! - while other releases are answered, until a later one is among them;
//! - until one call timeout after the last answer to a request that was sent before it.
//!
//! Later requests and renewals extend nothing, because they could hide a dead connection.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::backlog::Backlog;
use super::call::answer_within;
use crate::types::{Clock, Moment, Result};

/// While other releases complete, a release's timeout is repeatedly extended by a quarter. Releases that start within
/// that time of each other may complete in any order.
const EXTENSIONS_PER_LIMIT: u32 = 4;

/// The store's recent answers.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of releases that have succeeded.
    answers: AtomicU64,
    /// The latest start time of a completed release, in nanoseconds.
    newest_answered: AtomicU64,
    requests: Backlog,
}

impl Progress {
    /// Awaits a release that started at `began`. Returns `None` once `limit` and its extensions have passed.
    pub(super) async fn answer_within<T>(
        &self,
        clock: &Clock,
        limit: Duration,
        began: Moment,
        release: impl Future<Output = Result<T>>,
    ) -> Option<Result<T>> {
        let mut release = pin!(release);
        let mut timeout = limit;
        loop {
            let answers_before = self.answers.load(Ordering::Relaxed);
            if let Some(answer) = answer_within(timeout, "a release", release.as_mut()).await {
                if answer.is_ok() {
                    self.answers.fetch_add(1, Ordering::Relaxed);
                    self.newest_answered.fetch_max(began.as_nanos(), Ordering::Relaxed);
                }
                return Some(answer);
            }
            let extension = limit / EXTENSIONS_PER_LIMIT;
            let newest_answered = self.newest_answered.load(Ordering::Relaxed);
            let is_overtaken = newest_answered > began.after(extension).as_nanos();
            let are_others_answered = self.answers.load(Ordering::Relaxed) != answers_before;

            timeout = self.requests.time_left(clock, began);
            if are_others_answered && !is_overtaken {
                timeout = timeout.max(extension);
            }
            if timeout.is_zero() {
                return None;
            }
        }
    }

    /// Notes that the store has just answered a request.
    pub(super) fn note_request(&self, clock: &Clock, limit: Duration, sent: Moment) {
        self.requests.note_answer(clock, limit, sent);
    }

    /// True if the store has answered a request from before `sent` within the last half of `limit`. An older answer
    /// may have been on its way when an outage began.
    pub(super) fn is_in_backlog(&self, clock: &Clock, limit: Duration, sent: Moment) -> bool {
        self.requests.time_left(clock, sent) > limit / 2
    }
}
