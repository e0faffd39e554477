//! [`PlannedTime`]: which planned times of two schedules are the same run.
//!
//! They are if each is the other's nearest. So today's 03:00 and 04:00 are one run of a nightly job, but Saturday's run
//! of a daily job is not Sunday's run of a weekly one. A time exactly between two others has no nearest.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use super::interval::Interval;
use super::schedule::Schedule;
use crate::client::jobs::records::record::RunRecord;

const MILLISECOND: Duration = Duration::from_millis(1);

/// One planned time of a schedule.
#[derive(Clone, Debug)]
pub(in crate::client::jobs) struct PlannedTime {
    pub(in crate::client::jobs) schedule: Schedule,
    pub(in crate::client::jobs) interval: Interval,
}

impl PlannedTime {
    pub(in crate::client::jobs) fn new(schedule: &Schedule, interval: &Interval) -> PlannedTime {
        PlannedTime { schedule: schedule.clone(), interval: interval.clone() }
    }

    pub(in crate::client::jobs) fn of_run(run: &RunRecord) -> Option<PlannedTime> {
        let period = run.planned_period()?;
        let interval = Interval { id: run.period.clone(), start: period.start, end: period.end };
        Some(PlannedTime { schedule: Schedule::of_run(run)?, interval })
    }

    pub(in crate::client::jobs) fn time(&self) -> SystemTime {
        self.interval.start
    }

    fn distance(&self, other: &PlannedTime) -> Duration {
        self.time().duration_since(other.time()).unwrap_or_else(|earlier| earlier.duration())
    }

    /// A quick test that excludes most records: the periods of one run always overlap.
    pub(in crate::client::jobs) fn overlaps(&self, period: &Range<SystemTime>) -> bool {
        self.interval.start < period.end && period.start < self.interval.end
    }

    pub(in crate::client::jobs) fn is_same_run(&self, other: &PlannedTime) -> bool {
        self.overlaps(&(other.interval.start..other.interval.end))
            && self.is_nearest_to(other)
            && other.is_nearest_to(self)
    }

    /// The time at which `schedule` plans this run, if it does.
    pub(in crate::client::jobs) fn same_run_in(&self, schedule: &Schedule) -> Option<PlannedTime> {
        let before = PlannedTime::new(schedule, &schedule.interval_at(self.time()).ok()?);
        let after = PlannedTime::new(schedule, &schedule.interval_at(before.interval.end).ok()?);
        [before, after].into_iter().find(|candidate| self.is_same_run(candidate))
    }

    fn is_nearest_to(&self, other: &PlannedTime) -> bool {
        if other.time() >= self.time() {
            return self.distance(other) < self.interval.length() / 2;
        }
        let Ok(previous) = self.schedule.interval_at(self.time() - MILLISECOND) else { return false };
        self.distance(other) < previous.length() / 2
    }
}
