//! [`Outage`]: rate-limited logging while the store is unresponsive.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::Observed;
use super::burst::REPORT_INTERVAL;
use super::meter::Meter;
use crate::types::Error;
use crate::types::sync::locked;

/// How long without a failure ends an outage. One response is not enough while other calls still fail.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// A period in which the store does not respond. It is logged when it begins, every ten seconds with counts,
/// and when it ends.
pub(crate) struct Outage {
    meter: Meter,
    is_ongoing: AtomicBool,
    has_answered: AtomicBool,
    state: Mutex<OutageState>,
}

#[derive(Debug, Default)]
struct OutageState {
    began_at: Option<Instant>,
    failed_at: Option<Instant>,
    reported_at: Option<Instant>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    requests: usize,
    renewals: usize,
    releases: usize,
}

impl Outage {
    /// Creates a tracker that reports to `meter`.
    pub(crate) fn new(meter: Meter) -> Outage {
        Outage {
            meter,
            is_ongoing: AtomicBool::new(false),
            has_answered: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// Notes a request without an answer, which is retried.
    pub(crate) fn retrying(&self, Observed { name, holder, .. }: Observed<'_>, error: &Error) {
        tracing::debug!(%name, %holder, %error, "asking again");
        self.meter.count_retry();
        self.failed(|counts| counts.requests += 1, Some(error));
    }

    /// Notes that a caller waits for the store's first connection, which has failed again.
    pub(crate) fn retrying_connection(&self, error: &Error) {
        self.meter.count_retry();
        self.failed(|counts| counts.requests += 1, Some(error));
    }

    /// Notes renewals without an answer, which are retried.
    pub(crate) fn renewal_failed(&self, unanswered: usize, of: usize, error: Option<&Error>) {
        tracing::debug!(unanswered, of, error = error.map(tracing::field::display), "renewals without an answer");
        self.failed(|counts| counts.renewals += unanswered, error);
    }

    /// Notes a release without an answer.
    pub(crate) fn release_failed(&self, Observed { name, holder, .. }: Observed<'_>, error: &Error) {
        tracing::debug!(%name, %holder, %error, "release without an answer");
        self.failed(|counts| counts.releases += 1, Some(error));
    }

    fn failed(&self, count: impl FnOnce(&mut Counts), error: Option<&Error>) {
        let now = Instant::now();
        let mut state = locked(&self.state);
        self.is_ongoing.store(true, Ordering::Release);
        state.failed_at = Some(now);
        count(&mut state.counts);
        let began = *state.began_at.get_or_insert_with(|| {
            self.meter.count_outage();
            now
        });
        if state.reported_at.is_some_and(|reported| now < reported + REPORT_INTERVAL) {
            return;
        }
        state.reported_at = Some(now);
        let Counts { requests, renewals, releases } = std::mem::take(&mut state.counts);
        drop(state);
        let error = error.map(tracing::field::display);
        let lasts = now - began;
        tracing::warn!(requests, renewals, releases, ?lasts, error, "the store does not answer, asking again");
    }

    /// Notes an answer of the store.
    pub(crate) fn store_answered(&self) {
        // Read first, so that the callers of a busy handle do not all write to it.
        if !self.has_answered() {
            self.has_answered.store(true, Ordering::Relaxed);
        }
        if self.is_ongoing.load(Ordering::Acquire) {
            self.end();
        }
    }

    /// Returns true if the store has ever answered a request, renewal or release of this handle.
    pub(crate) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    fn end(&self) {
        let now = Instant::now();
        let mut state = locked(&self.state);
        let Some(began) = state.began_at else { return };
        if state.failed_at.is_some_and(|failed| now < failed + QUIET_PERIOD) {
            return;
        }
        self.is_ongoing.store(false, Ordering::Release);
        state.began_at = None;
        // An outage that was not reported needs no report of its end.
        if state.reported_at.is_none_or(|reported| reported < began) {
            return;
        }
        let Counts { requests, renewals, releases } = std::mem::take(&mut state.counts);
        drop(state);
        tracing::info!(requests, renewals, releases, lasted = ?now - began, "the store answers again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_ends_after_a_quiet_period() {
        let outage = Outage::new(Meter::new("test"));
        let is_over = || locked(&outage.state).began_at.is_none();
        assert!(is_over());
        outage.failed(|counts| counts.requests += 1, None);
        outage.store_answered();
        assert!(!is_over(), "others may still have no answer");
        locked(&outage.state).failed_at = Instant::now().checked_sub(QUIET_PERIOD);
        outage.store_answered();
        assert!(is_over());
    }
}
