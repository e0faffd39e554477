//! [`Backlog`]: tells a call that waits behind earlier ones from a call that is lost.
//!
//! Simultaneous calls queue up in the client, the network or the server, and the last may wait longer than the call
//! timeout. While the store still answers earlier calls, that is no outage. Answers to later calls prove nothing, because
//! they could hide a dead connection.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use crate::sync::locked;
use crate::types::{Clock, Moment, Result};

/// Calls that are sent within this time share an entry, which bounds the memory at any rate.
const SEND_RESOLUTION: Duration = Duration::from_millis(1);

/// The store's recent answers.
#[derive(Default)]
pub(super) struct Backlog {
    /// Both times rise from front to back.
    answered: Mutex<VecDeque<AnsweredCall>>,
}

struct AnsweredCall {
    sent: Moment,
    /// One call timeout after its answer.
    extends_until: Moment,
}

impl Backlog {
    /// Awaits a call. Returns `None` once `limit` has passed since its start, and since the last answer to an earlier one.
    pub(super) async fn answer_within<T>(
        &self,
        clock: &Clock,
        limit: Duration,
        call: impl Future<Output = Result<T>>,
    ) -> Option<Result<T>> {
        let sent = clock.now();
        let mut call = pin!(call);
        let mut time_left = limit;
        loop {
            if let Ok(answer) = tokio::time::timeout(time_left, call.as_mut()).await {
                if answer.is_ok() {
                    self.note_answer(clock, limit, sent);
                }
                return Some(answer);
            }
            time_left = self.time_left(clock, sent);
            if time_left.is_zero() {
                return None;
            }
        }
    }

    /// Notes that the store has just answered a call.
    pub(super) fn note_answer(&self, clock: &Clock, limit: Duration, sent: Moment) {
        let mut answered = locked(&self.answered);
        // Read under the lock, so that the entries stay in order.
        let now = clock.now();
        while answered.front().is_some_and(|oldest| oldest.extends_until <= now) {
            answered.pop_front();
        }
        // A call that is behind a later one is also behind this one, whose answer is newer.
        while answered.back().is_some_and(|last| last.sent > sent) {
            answered.pop_back();
        }
        let extends_until = now.after(limit);
        match answered.back_mut() {
            Some(last) if sent.since(last.sent) < SEND_RESOLUTION => last.extends_until = extends_until,
            _ => answered.push_back(AnsweredCall { sent, extends_until }),
        }
    }

    /// The time until one call timeout after the last answer to a call from before `sent`.
    pub(super) fn time_left(&self, clock: &Clock, sent: Moment) -> Duration {
        let answered = locked(&self.answered);
        let earlier_count = answered.partition_point(|call| call.sent <= sent);
        let Some(last_earlier) = earlier_count.checked_sub(1) else { return Duration::ZERO };
        clock.until(answered[last_earlier].extends_until)
    }
}
