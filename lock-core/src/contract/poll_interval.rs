//! [`PollInterval`]: how often a waiter polls.

use std::time::Duration;

/// An adaptive poll interval: a tenth of the time since the last change, within bounds.
///
/// A waiter notices changes to a busy lock quickly, and polls an idle one rarely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PollInterval {
    shortest: Duration,
    longest: Duration,
}

/// The interval is the time since the last change, divided by this.
const FRACTION: u32 = 10;

impl PollInterval {
    /// Creates an interval with these bounds. If they conflict, the upper bound wins.
    pub const fn new(shortest: Duration, longest: Duration) -> PollInterval {
        PollInterval { shortest, longest }
    }

    /// Creates a constant interval.
    pub const fn constant(interval: Duration) -> PollInterval {
        PollInterval::new(interval, interval)
    }

    /// Returns the interval for the given time since the last change.
    pub fn after(self, since_change: Duration) -> Duration {
        self.clamp(since_change / FRACTION)
    }

    pub(crate) fn clamp(self, pause: Duration) -> Duration {
        pause.max(self.shortest).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_is_a_tenth_of_the_idle_time_within_bounds() {
        let millis = Duration::from_millis;
        let interval = PollInterval::new(millis(2), millis(20));
        let after = [0, 50, 1_000].map(|quiet| interval.after(millis(quiet)));
        assert_eq!(after, [millis(2), millis(5), millis(20)]);
        assert_eq!(PollInterval::new(millis(2), millis(1)).after(millis(0)), millis(1));
    }
}
