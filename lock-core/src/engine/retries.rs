//! [`Retries`]: when a waiter repeats a failed request, and when it gives up.

use std::time::Duration;

use super::call::is_temporary;
use crate::internal::{Backoff, Denials, final_error, is_denial, is_server_full, report_retry};
use crate::types::{Error, Moment, Result};

/// The failures of one waiter since the store last answered it.
///
/// Every retry ends at the caller's wait limit. Apart from that:
///
/// | failure | is retried |
/// |---|---|
/// | an outage | for one TTL if the caller has no limit |
/// | a full server | without end, and slowly |
/// | a refusal of access | for `DENIAL_LIMIT`, if the caller has had access |
pub(super) struct Retries {
    started: Moment,
    until: Option<Moment>,
    /// The store has answered a request for this name, so a refusal of access may be temporary.
    had_access: bool,
    /// The first failure of any kind, for the report of a retry.
    failing_since: Option<Moment>,
    /// When the store became unreachable. A full server and a refusal of access show that it is reachable.
    outage_since: Option<Moment>,
    denials: Denials,
    backoff: Backoff,
    /// For a full server, where each attempt may take a connection that a holder needs.
    slow: Backoff,
}

pub(super) fn slow_backoff() -> Backoff {
    Backoff::new(Duration::from_millis(250), Duration::from_secs(4))
}

impl Retries {
    /// For a wait from `started` to `until`.
    pub(super) fn new(started: Moment, until: Option<Moment>) -> Retries {
        Retries {
            started,
            until,
            had_access: false,
            failing_since: None,
            outage_since: None,
            denials: Denials::default(),
            backoff: Backoff::default(),
            slow: slow_backoff(),
        }
    }

    /// Notes that the store has answered a request.
    pub(super) fn note_answer(&mut self) {
        *self = Retries { had_access: true, ..Retries::new(self.started, self.until) };
    }

    /// Notes that earlier waiters of this process had access, and have been failing `since` then.
    pub(super) fn continue_outage(&mut self, since: Moment) {
        self.had_access = true;
        if self.outage_since.is_none() {
            self.outage_since = Some(since.max(self.started));
        }
    }

    /// Returns when to repeat a request that failed at `now`. Fails if the error is permanent or has lasted too long.
    pub(super) fn next_attempt(&mut self, error: &Error, now: Moment, ttl: Duration) -> Result<Moment> {
        if !is_temporary(error, self.had_access) {
            return Err(error.clone());
        }
        self.denials.note(error)?;
        let is_full = is_server_full(error);
        let deadline = if is_full || is_denial(error) {
            self.outage_since = None;
            self.until
        } else {
            let since = *self.outage_since.get_or_insert(now);
            Some(self.until.unwrap_or(since.after(ttl)))
        };
        if deadline.is_some_and(|deadline| now >= deadline) {
            return Err(final_error(error.clone()));
        }

        let failing_since = *self.failing_since.get_or_insert(now);
        let wait_limit = self.until.map(|until| until.since(self.started));
        report_retry(error, now.since(failing_since), wait_limit);
        let pause = if is_full { self.slow.next_jittered() } else { self.backoff.next_jittered() };
        let retry_at = now.after(pause);
        match deadline {
            // The last attempt is made at the deadline.
            Some(deadline) => Ok(retry_at.min(deadline)),
            None => Ok(retry_at),
        }
    }
}
