//! [`Progress`]: tells a release that waits behind this engine's other calls from one that is lost.
//!
//! Thousands of simultaneous calls queue up in the client or the server, and the last may wait longer than the call
//! timeout. So a release keeps waiting:
//!
//! - while other releases are answered, until a later one is among them;
//! - until one call timeout after the last answer to a request that was sent before it.
//!
//! Later requests and renewals extend nothing, because they could hide a dead connection.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::call::answer_within;
use crate::sync::locked;
use crate::types::{Clock, Moment, Result};

/// While other releases complete, a release's timeout is repeatedly extended by a quarter. Releases that start within
/// that time of each other may complete in any order.
const EXTENSIONS_PER_LIMIT: u32 = 4;

/// Requests that are sent within this time share an entry, which bounds the memory at any rate.
const SEND_RESOLUTION: Duration = Duration::from_millis(1);

/// The store's recent answers.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of releases that have succeeded.
    answers: AtomicU64,
    /// The latest start time of a completed release, in nanoseconds.
    newest_answered: AtomicU64,
    /// Both times rise from front to back.
    requests: Mutex<VecDeque<AnsweredRequest>>,
}

struct AnsweredRequest {
    sent: Moment,
    /// One call timeout after its answer.
    extends_until: Moment,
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

            timeout = self.time_left_behind_requests(clock, began);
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
        let mut requests = locked(&self.requests);
        // Read under the lock, so that the entries stay in order.
        let now = clock.now();
        while requests.front().is_some_and(|oldest| oldest.extends_until <= now) {
            requests.pop_front();
        }
        // A release that is behind a later request is also behind this one, whose answer is newer.
        while requests.back().is_some_and(|last| last.sent > sent) {
            requests.pop_back();
        }
        let extends_until = now.after(limit);
        match requests.back_mut() {
            Some(last) if sent.since(last.sent) < SEND_RESOLUTION => last.extends_until = extends_until,
            _ => requests.push_back(AnsweredRequest { sent, extends_until }),
        }
    }

    /// True if the store has answered a request from before `sent` within the last half of `limit`. An older answer
    /// may have been on its way when an outage began.
    pub(super) fn is_in_backlog(&self, clock: &Clock, limit: Duration, sent: Moment) -> bool {
        self.time_left_behind_requests(clock, sent) > limit / 2
    }

    fn time_left_behind_requests(&self, clock: &Clock, began: Moment) -> Duration {
        let requests = locked(&self.requests);
        let earlier_count = requests.partition_point(|request| request.sent <= began);
        let Some(last_earlier) = earlier_count.checked_sub(1) else { return Duration::ZERO };
        clock.until(requests[last_earlier].extends_until)
    }
}
