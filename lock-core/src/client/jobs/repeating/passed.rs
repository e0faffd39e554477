//! [`PassedTimes`]: the planned times that a loop has been through.

use std::ops::Range;
use std::time::{Duration, SystemTime};

/// A clock that is set back further than this was wrong, so its planned times count for nothing.
pub(in crate::client::jobs) const MAX_CLOCK_STEP: Duration = Duration::from_hours(3);

/// The periods of the last [`MAX_CLOCK_STEP`] that a loop has started, or left to another host. A clock that is set
/// back reaches them again, when the store may have dropped their records.
#[derive(Clone, Debug, Default)]
pub(in crate::client::jobs) struct PassedTimes {
    /// Each range consists of consecutive periods, so it ends at a planned time.
    ranges: Vec<Range<SystemTime>>,
}

impl PassedTimes {
    pub(in crate::client::jobs) fn add(&mut self, period: Range<SystemTime>) {
        self.ranges.retain(|range| range.end + MAX_CLOCK_STEP > period.start);
        match self.ranges.last_mut() {
            Some(last) if last.end == period.start => last.end = period.end,
            _ => self.ranges.push(period),
        }
    }

    pub(in crate::client::jobs) fn clear(&mut self) {
        self.ranges.clear();
    }

    /// Returns the first planned time that was not passed, beginning with `planned`.
    pub(in crate::client::jobs) fn skip(&self, mut planned: SystemTime) -> SystemTime {
        while let Some(range) = self.ranges.iter().find(|range| range.contains(&planned)) {
            planned = range.end;
        }
        planned
    }
}
