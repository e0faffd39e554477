//! [`Retry`]: the one policy for repeating a failed call.

use std::time::Duration;

use tokio::time::Instant;

use super::backoff::Backoff;
use super::denials::{DENIAL_LIMIT, Denials, final_error, is_denial};
use super::report::report_retry;
use super::server_full::is_server_full;
use crate::support::runtime;
use crate::types::cause::Cause;
use crate::types::{Error, ErrorKind, Result};

/// Decides whether and when one loop repeats a failed call, and reports each retry.
///
/// Every retry ends at the loop's time limit, where the last attempt is made. Apart from that:
///
/// | failure | is retried |
/// |---|---|
/// | an outage | without end, or for the [outage limit](Retry::outage_limit) |
/// | a silent pooler | like an outage, but slowly |
/// | a full server | without end, and slowly |
/// | a refusal of access | for 30 seconds, if the caller has had access |
/// | anything else | never |
#[derive(Clone, Debug)]
pub struct Retry {
    started: Instant,
    limit: Option<Duration>,
    outage_limit: Option<Duration>,
    had_access: bool,
    is_for_holder: bool,
    is_reported: bool,
    failures: Failures,
}

/// The failures since the store last answered.
#[derive(Clone, Debug)]
struct Failures {
    since: Option<Instant>,
    /// When the store became unreachable. A full server and a refusal of access show that it is reachable.
    outage_since: Option<Instant>,
    denials: Denials,
    backoff: Backoff,
    slow_backoff: Backoff,
}

impl Default for Failures {
    fn default() -> Failures {
        Failures {
            since: None,
            outage_since: None,
            denials: Denials::default(),
            backoff: Backoff::default(),
            slow_backoff: Backoff::slow(),
        }
    }
}

impl Retry {
    /// For a loop that starts now, and ends after `limit`.
    pub fn new(limit: Option<Duration>) -> Retry {
        Retry {
            started: Instant::now(),
            limit,
            outage_limit: None,
            had_access: false,
            is_for_holder: false,
            is_reported: true,
            failures: Failures::default(),
        }
    }

    /// For a call on behalf of a lease. Others wait for it, so it does not slow down at a full server. Its retries are
    /// not reported, because the renewals already report an outage.
    pub fn for_holder(limit: Option<Duration>) -> Retry {
        Retry { is_reported: false, ..Retry::for_detached_holder(limit) }
    }

    /// Like [`for_holder`](Retry::for_holder), for a lease without renewals. Only its retries can report an outage.
    pub(crate) fn for_detached_holder(limit: Option<Duration>) -> Retry {
        Retry { is_for_holder: true, ..Retry::new(limit) }
    }

    /// Makes a loop without a time limit end once the store has been unreachable for this long.
    #[must_use]
    pub fn outage_limit(self, limit: Duration) -> Retry {
        Retry { outage_limit: Some(limit), ..self }
    }

    /// Sets whether the store has admitted this caller before. A refusal of access may then be temporary: a server
    /// that is starting may not know its users yet, and a password may be in rotation.
    ///
    /// A wait for a first connection sets it after an outage, because that server may be starting too.
    #[must_use]
    pub fn had_access(self, had_access: bool) -> Retry {
        Retry { had_access, ..self }
    }

    /// Notes that the store has answered, which ends a series of failures.
    pub fn note_answer(&mut self) {
        self.had_access = true;
        self.failures = Failures::default();
    }

    /// Counts the failures of another loop as this one's, so that callers that take turns give up together.
    pub(crate) fn continue_from(&mut self, earlier: &Retry) {
        self.failures.denials = earlier.failures.denials.clone();
        if self.failures.outage_since.is_none() {
            self.failures.outage_since = earlier.failures.outage_since.map(|since| since.max(self.started));
        }
    }

    /// Returns true if the current series of failures includes a recent refusal of access.
    pub(crate) fn is_denied(&self) -> bool {
        self.failures.denials.is_ongoing()
    }

    /// Returns how long to pause before repeating the call that has just failed.
    ///
    /// # Errors
    ///
    /// The error with which the loop must end, if this one is permanent or has lasted too long.
    pub fn next_delay(&mut self, error: &Error) -> Result<Duration> {
        let is_temporary = error.is_retryable() || (self.had_access && error.kind() == ErrorKind::Denied);
        if !is_temporary {
            return Err(error.clone());
        }
        self.failures.denials.note(error)?;

        let now = Instant::now();
        let is_full = is_server_full(error);
        if is_full || is_denial(error) {
            self.failures.outage_since = None;
        } else {
            self.failures.outage_since.get_or_insert(now);
        }
        let time_left = self.time_left(now);
        if time_left.is_zero() {
            return Err(final_error(error.clone()));
        }

        let failures = &mut self.failures;
        let since = *failures.since.get_or_insert(now);
        if self.is_reported {
            report_retry(error, now - since, self.limit);
        }
        if self.is_for_holder {
            return Ok(failures.backoff.next_delay().min(time_left));
        }
        // Each attempt may take a connection that a holder needs.
        let is_costly = is_full || error.has_cause(Cause::PoolerSilent);
        let backoff = if is_costly { &mut failures.slow_backoff } else { &mut failures.backoff };
        Ok(backoff.next_jittered().min(time_left))
    }

    /// Like [`next_delay`](Retry::next_delay), for a step that `began` earlier and may have waited for a lock.
    ///
    /// # Errors
    ///
    /// As [`next_delay`](Retry::next_delay).
    pub fn next_delay_after(&mut self, began: Instant, error: &Error) -> Result<Duration> {
        // Refusals would have ended the step by now, so access was restored meanwhile.
        if began.elapsed() >= DENIAL_LIMIT {
            self.failures.denials = Denials::default();
        }
        self.failures.since.get_or_insert(began);
        self.next_delay(error)
    }

    /// Sleeps for the [next delay](Retry::next_delay).
    pub(crate) async fn back_off(&mut self, error: Error) -> Result<()> {
        let delay = self.next_delay(&error)?;
        // The timer is created inside, where there is a runtime.
        runtime::on_any_runtime(async { tokio::time::sleep(delay).await }).await;
        Ok(())
    }

    fn time_left(&self, now: Instant) -> Duration {
        if let Some(limit) = self.limit {
            return limit.saturating_sub(now - self.started);
        }
        match (self.outage_limit, self.failures.outage_since) {
            (Some(limit), Some(since)) => limit.saturating_sub(now - since),
            _ => Duration::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_waiters_slow_down_at_a_silent_pooler() {
        let error = Error::refused(ErrorKind::TimedOut, "silent").with_cause(Cause::PoolerSilent);
        let longest_delay = |mut retry: Retry| (0..10).map(|_| retry.next_delay(&error).unwrap()).max().unwrap();
        assert!(longest_delay(Retry::new(None)) >= Duration::from_secs(4));
        assert!(longest_delay(Retry::for_holder(None)) <= Duration::from_secs(1));
    }

    #[tokio::test(start_paused = true)]
    async fn delays_double_up_to_a_second_and_the_last_attempt_is_at_the_limit() {
        let mut retry = Retry::for_holder(Some(Duration::from_secs(3)));
        let mut delays = Vec::new();
        let error = loop {
            let started = Instant::now();
            match retry.back_off(Error::refused(ErrorKind::Unavailable, "down")).await {
                Ok(()) => delays.push(started.elapsed().as_millis()),
                Err(error) => break error,
            }
        };
        assert_eq!(delays, [10, 20, 40, 80, 160, 320, 640, 1_000, 730]);
        assert_eq!(error.kind(), ErrorKind::Unavailable);
    }
}
