//! [`Schedule`]: when a session's next renewal is due.

use std::time::Duration;

use crate::types::{Error, Moment};

/// The shortest pause between two attempts: one tick of the timer.
const MIN_PAUSE: Duration = Duration::from_millis(1);

/// The renewal schedule of one session.
///
/// A lease is renewed a third of its TTL after the last confirmed renewal was *sent*, so that two
/// more attempts fit before its end. While a call is in flight, it is retried after a sixth of the
/// TTL; the call that hangs is not abandoned, and its answer still counts. After a failed call it
/// is retried after a twentieth.
///
/// A renewal can start late: after a slow grant, a paused process, or a wait that did not renew its session. If less
/// than half of the TTL is left then, both pauses shrink in proportion, so that the retries still precede the deadline.
pub(crate) struct Schedule {
    renewed: Moment,
    /// When the last call that was not a retry was sent.
    first_sent: Moment,
    last_sent: Moment,
    in_flight: u32,
    failures: u32,
    failure: Option<Error>,
    /// How much earlier each renewal starts.
    lead: Duration,
}

impl Schedule {
    pub(crate) fn renewed_at(sent: Moment) -> Schedule {
        Schedule {
            renewed: sent,
            first_sent: sent,
            last_sent: sent,
            in_flight: 0,
            failures: 0,
            failure: None,
            lead: Duration::ZERO,
        }
    }

    pub(crate) fn set_lead(&mut self, lead: Duration) {
        self.lead = lead;
    }

    pub(crate) fn confirmed(&mut self, sent: Moment) {
        self.renewed = self.renewed.max(sent);
        self.failures = 0;
        self.failure = None;
    }

    pub(crate) fn request_sent(&mut self, now: Moment) {
        if !self.is_renewing() {
            self.first_sent = now;
        }
        self.last_sent = now;
        self.in_flight += 1;
    }

    /// Notes the end of a call, with an answer or with `failure`.
    pub(crate) fn request_ended(&mut self, answered: bool, failure: Option<&Error>) {
        self.in_flight -= 1;
        if !answered {
            self.failures += 1;
            self.failure = failure.cloned();
        }
    }

    /// Records the failure of a call that is still in flight.
    pub(crate) fn note_failure(&mut self, error: Error) {
        self.failure = Some(error);
    }

    /// When the last confirmed renewal was sent.
    pub(crate) fn last_renewal(&self) -> Moment {
        self.renewed
    }

    /// Failure of the last call; `None` after a confirmed renewal.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.clone()
    }

    /// True if a call is in flight.
    pub(crate) fn is_in_flight(&self) -> bool {
        self.in_flight > 0
    }

    /// The number of consecutive unanswered calls.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    /// True if the next call would be a retry.
    fn is_renewing(&self) -> bool {
        self.in_flight > 0 || self.failures > 0
    }

    /// When the next renewal is due, for a session that is valid until `deadline`.
    pub(crate) fn due(&self, ttl: Duration, deadline: Moment) -> Moment {
        let due = self.renewed.after(ttl / 3 - self.lead.min(ttl / 6));
        if !self.is_renewing() {
            return due;
        }
        let time_for_retries = deadline.since(self.first_sent).min(ttl / 2);
        let pause = if self.is_in_flight() { time_for_retries / 3 } else { time_for_retries / 10 };
        due.max(self.last_sent.after(pause.max(MIN_PAUSE)))
    }
}
