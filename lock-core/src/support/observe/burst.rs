//! [`Burst`]: rate-limits an event that may affect thousands of leases at once.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use tracing::instrument::WithSubscriber as _;

use crate::support::erased;
use crate::support::runtime;
use crate::types::sync::locked;

/// How often suppressed events are summarised in one log line.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Rate-limits an event that may affect thousands of leases at once. In each ten-second interval, the first few
/// are logged by name and the rest are counted.
pub(super) struct Burst {
    more: &'static str,
    state: Mutex<BurstState>,
}

struct BurstState {
    since: Option<Instant>,
    count: usize,
}

impl Burst {
    /// Maximum number of events reported by name.
    const MAX_NAMED: usize = 10;

    pub(super) const fn new(more: &'static str) -> Burst {
        Burst { more, state: Mutex::new(BurstState { since: None, count: 0 }) }
    }

    /// True if this event is to be reported by name; otherwise it is counted.
    pub(super) fn admits(&'static self) -> bool {
        let now = Instant::now();
        let mut shown = locked(&self.state);
        if shown.since.is_none() {
            *shown = BurstState { since: Some(now), count: 0 };
        }
        shown.count += 1;
        if shown.count == Self::MAX_NAMED + 1 {
            drop(shown);
            self.report_count_later();
            return false;
        }
        if shown.count <= Self::MAX_NAMED && shown.since.is_some_and(|since| now >= since + REPORT_INTERVAL) {
            *shown = BurstState { since: Some(now), count: 1 };
        }
        shown.count <= Self::MAX_NAMED
    }

    /// Reports the count after the interval, even if no further event happens.
    fn report_count_later(&'static self) {
        let summing_up = async move {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let shown = std::mem::replace(&mut *locked(&self.state), BurstState { since: None, count: 0 });
            tracing::warn!(count = shown.count.saturating_sub(Self::MAX_NAMED), "{}", self.more);
        };
        if let Ok(background) = runtime::background() {
            erased::spawn(&background, Box::pin(summing_up.with_current_subscriber()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_events_of_a_burst_are_named() {
        static MANY: Burst = Burst::new("more");
        assert_eq!((0..1000).filter(|_| MANY.admits()).count(), Burst::MAX_NAMED);
    }
}
