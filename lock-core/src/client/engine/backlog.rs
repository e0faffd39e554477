//! [`Backlog`]: tells a call that waits behind earlier ones from a call that is lost.
//!
//! Simultaneous calls queue up in the client, the network or the server, and the last may wait longer than the call
//! timeout. While the store still answers earlier calls, that is no outage. So a call is awaited until one call timeout
//! after the last answer to an earlier one. Answers to later calls prove nothing, because they could hide a dead
//! connection.
//!
//! Requests, releases and calls about run records share the store's connections, so they share one backlog. For example,
//! the release of one job can wait behind the records of a hundred others.
//!
//! A request counts only the calls of its own *burst*, which were sent shortly before it. New requests arrive whether or
//! not the store keeps up, so under lasting overload each would otherwise wait longer than the one before.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use crate::types::sync::locked;
use crate::types::{Clock, Moment, Result};

/// Calls that are sent within this time share an entry, which bounds the memory at any rate.
const SEND_RESOLUTION: Duration = Duration::from_millis(1);

/// A burst lasts for a quarter of the call timeout.
const BURSTS_PER_CALL_TIMEOUT: u32 = 4;

/// The store's recent answers.
pub(super) struct Backlog {
    clock: Clock,
    call_timeout: Duration,
    /// In the order of sending.
    answered: Mutex<VecDeque<AnsweredCall>>,
}

struct AnsweredCall {
    sent: Moment,
    /// One call timeout after its answer.
    extends_until: Moment,
}

impl Backlog {
    pub(super) fn new(clock: Clock, call_timeout: Duration) -> Backlog {
        Backlog { clock, call_timeout, answered: Mutex::default() }
    }

    /// The time within which calls count as simultaneous.
    pub(super) fn burst_time(&self) -> Duration {
        self.call_timeout / BURSTS_PER_CALL_TIMEOUT
    }

    /// Awaits a call that was `sent` then, and notes its answer.
    pub(super) fn track<T>(
        &self,
        sent: Moment,
        mut call: impl Future<Output = Result<T>> + Unpin,
    ) -> impl Future<Output = Result<T>> {
        let mut has_waited = false;
        poll_fn(move |context| {
            let Poll::Ready(answer) = Pin::new(&mut call).poll(context) else {
                has_waited = true;
                return Poll::Pending;
            };
            // A call that is answered at once has delayed no other, so a store in memory never takes the mutex.
            if has_waited && answer.is_ok() {
                self.note_answer(sent);
            }
            Poll::Ready(answer)
        })
    }

    /// Notes that the store has just answered a call.
    pub(super) fn note_answer(&self, sent: Moment) {
        let mut answered = locked(&self.answered);
        // Read under the lock, so that no entry is moved back in time.
        let now = self.clock.now();
        while answered.front().is_some_and(|oldest| oldest.extends_until <= now) {
            answered.pop_front();
        }
        let extends_until = now.after(self.call_timeout);
        let earlier_count = answered.partition_point(|call| call.sent <= sent);
        if let Some(previous) = answered.range_mut(..earlier_count).next_back()
            && sent.since(previous.sent) < SEND_RESOLUTION
        {
            previous.extends_until = extends_until;
            return;
        }
        answered.insert(earlier_count, AnsweredCall { sent, extends_until });
    }

    /// The time until one call timeout after the last answer to a call from before `sent`.
    pub(super) fn time_left(&self, sent: Moment) -> Duration {
        self.time_left_behind(sent, Duration::MAX)
    }

    /// Like [`time_left`](Backlog::time_left), but only the calls of the same burst count.
    pub(super) fn time_left_in_burst(&self, sent: Moment) -> Duration {
        self.time_left_behind(sent, self.burst_time())
    }

    /// True if the store has answered a call from before `sent` within half a call timeout. An older answer may have
    /// been on its way when an outage began.
    pub(super) fn is_advancing_before(&self, sent: Moment) -> bool {
        self.time_left(sent) > self.call_timeout / 2
    }

    /// The time until one call timeout after the last answer to a call from at most `max_lead` before `sent`.
    fn time_left_behind(&self, sent: Moment, max_lead: Duration) -> Duration {
        let answered = locked(&self.answered);
        let start = answered.partition_point(|call| sent.since(call.sent) > max_lead);
        let end = answered.partition_point(|call| call.sent <= sent);
        let latest = answered.range(start..end).map(|call| call.extends_until).max();
        latest.map_or(Duration::ZERO, |latest| self.clock.until(latest))
    }
}
