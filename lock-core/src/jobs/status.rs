//! [`JobStatus`]: whether the last due run of a schedule took place.

use std::fmt;
use std::time::{Duration, SystemTime};

use super::calendar::{Interval, Schedule};
use super::identity::{self, RunId};
use super::record::{self, RunOutcome, RunRecord};
use crate::types::Result;

/// The state of one schedule of a job, from [`Locks::job_status`](crate::Locks::job_status).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JobStatus {
    /// The schedule, in the time zone of its latest record. It is `None` for the runs of
    /// [`once_for`](crate::Lock::once_for), and for those that only version 0.1.0 has recorded.
    pub schedule: Option<Schedule>,
    /// Its records, the latest first. There is at least one.
    pub runs: Vec<RunRecord>,
    /// What became of the last due run.
    pub state: JobState,
    /// The period that `state` describes.
    pub period: String,
    /// The next planned time, if it is known.
    pub next_run: Option<SystemTime>,
}

/// What became of the last due run of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JobState {
    /// It succeeded.
    Succeeded,
    /// It is running, and the next run is not late yet.
    Running,
    /// It failed or was abandoned.
    Failed,
    /// It has not been started, and is late.
    Missed,
    /// It is late because an earlier run has not ended.
    Blocked,
}

impl JobState {
    /// Returns true if the run succeeded or is still within its time.
    pub fn is_healthy(self) -> bool {
        matches!(self, JobState::Succeeded | JobState::Running)
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            JobState::Succeeded => "succeeded",
            JobState::Running => "running",
            JobState::Failed => "failed",
            JobState::Missed => "missed",
            JobState::Blocked => "blocked",
        })
    }
}

impl JobStatus {
    /// Returns the latest run that succeeded.
    pub fn last_success(&self) -> Option<&RunRecord> {
        self.runs.iter().find(|run| run.outcome == RunOutcome::Succeeded)
    }
}

/// The records of one name, the latest first, as seen at one time.
pub(super) struct History<'a> {
    pub(super) runs: &'a [RunRecord],
    pub(super) now: SystemTime,
    /// How long after its planned time a run may start.
    pub(super) grace: Duration,
}

impl History<'_> {
    /// The status of each schedule.
    pub(super) fn statuses(&self) -> Result<Vec<JobStatus>> {
        let (mut left, mut statuses) = (self.runs.to_vec(), Vec::new());
        while let Some(schedule) = left.iter().find_map(Schedule::of_run) {
            let runs = take_runs_of(&schedule, &mut left);
            statuses.push(self.of_schedule(schedule, runs)?);
        }
        let (unnamed, given): (Vec<_>, Vec<_>) = left.into_iter().partition(|run| run.period_end_ms.is_some());
        // Records of version 0.1.0 that ended before a named schedule last ran are from a schedule that was replaced.
        let replaced_at = statuses.iter().map(|status| status.runs[0].started_ms).max();
        if unnamed.first().is_some_and(|run| run.period_end_ms > replaced_at) {
            statuses.push(self.without_schedule(unnamed));
        }
        if !given.is_empty() {
            statuses.push(self.without_schedule(given));
        }
        Ok(statuses)
    }

    fn of_schedule(&self, schedule: Schedule, runs: Vec<RunRecord>) -> Result<JobStatus> {
        let current = schedule.interval_of_start(self.now)?;
        let is_late =
            !schedule.is_period() && self.now.duration_since(current.start).is_ok_and(|age| age >= self.grace);
        let mut due = current.clone();
        if !is_late && self.find(&schedule, &current).is_none() {
            due = schedule.interval_at(current.start - Duration::from_millis(1))?;
        }
        let state = self.state(self.find(&schedule, &due));
        let next_run = Some(schedule.next_after(self.now)?);
        Ok(JobStatus { schedule: Some(schedule), runs, state, period: due.id, next_run })
    }

    fn without_schedule(&self, runs: Vec<RunRecord>) -> JobStatus {
        let latest = &runs[0];
        // The following period is assumed to be as long, and to be missed once it is over.
        let midnight =
            || format!("{}T00:00Z", latest.period).parse::<jiff::Timestamp>().ok()?.as_millisecond().try_into().ok();
        let bounds = latest.period_start_ms().or_else(midnight).zip(latest.period_end_ms);
        let missed_at = bounds.map(|(start, end)| end.saturating_add(end.saturating_sub(start)));
        let (state, period) = match missed_at {
            Some(time) if record::unix_millis(self.now) >= time => {
                (self.state(None), format!("after {}", latest.period))
            }
            _ => (self.state(Some(latest)), latest.period.clone()),
        };
        JobStatus { schedule: None, runs, state, period, next_run: None }
    }

    fn find(&self, schedule: &Schedule, interval: &Interval) -> Option<&RunRecord> {
        let id = RunId::Planned(schedule.clone(), interval.clone());
        self.runs.iter().filter(|run| id.matches(run)).min_by_key(|run| run.outcome == RunOutcome::Missed)
    }

    fn state(&self, run: Option<&RunRecord>) -> JobState {
        match run.map(|run| run.outcome) {
            Some(RunOutcome::Succeeded) => JobState::Succeeded,
            Some(RunOutcome::Running) => JobState::Running,
            Some(RunOutcome::Failed | RunOutcome::Abandoned) => JobState::Failed,
            _ if self.runs.iter().any(|run| run.outcome == RunOutcome::Running) => JobState::Blocked,
            _ => JobState::Missed,
        }
    }
}

/// Removes the records of this schedule from `runs`, and returns them.
pub(super) fn take_runs_of(schedule: &Schedule, runs: &mut Vec<RunRecord>) -> Vec<RunRecord> {
    identity::adopt(schedule, runs);
    let mut spellings = std::collections::BTreeMap::new();
    let is_same = |run: &RunRecord| Schedule::of_run(run).is_some_and(|other| other.has_same_times(schedule));
    runs.extract_if(.., |run| *spellings.entry(run.schedule.clone()).or_insert_with(|| is_same(run))).collect()
}
