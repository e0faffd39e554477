//! [`JobStatus`]: the health of one schedule of a job.

use std::fmt;
use std::time::{Duration, SystemTime};

use crate::client::jobs::calendar::{Interval, Schedule};
use crate::client::jobs::records::record::{RunOutcome, RunRecord};
use crate::client::jobs::schedules::term::Term;

/// The health of one schedule of a job, from [`Locks::job_health`](crate::Locks::job_health).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JobStatus {
    /// The schedule, in its stored time zone. It is `None` for the runs of
    /// [`once_for`](crate::Lock::once_for), and for those that only version 0.1.0 has recorded.
    pub schedule: Option<Schedule>,
    /// Its records and those of the schedules that it replaced, the latest first. There is at least one: a schedule
    /// without records shows the planned time before its first as [skipped](RunOutcome::Skipped), without a host.
    pub runs: Vec<RunRecord>,
    /// The latest failure or miss that no success has followed, or else the state of the last due run.
    pub state: JobState,
    /// The period that `state` describes.
    pub period: String,
    /// The next planned time that no pause covers and that did not run before a change of schedule, if it is known.
    pub next_run: Option<SystemTime>,
    /// The planned times that have come due, the latest first, including those that no host started. It covers the
    /// last [`RunRecord::KEPT`] of them, or as many as the records reach, and then any older ones that have a record.
    pub due_runs: Vec<DueRun>,
    /// The end of the job's [pause](crate::Locks::pause_job), while that lasts.
    pub paused_until: Option<SystemTime>,
    /// A run that began more than a minute in the future, so that either its host's clock or this one's is wrong.
    pub future_run: Option<RunRecord>,
    /// The latest planned time that is too old to be listed without a record, if there is one.
    pub(super) horizon: Option<SystemTime>,
    /// The latest of those times that was missed.
    pub(super) older_miss: Option<DueRun>,
    /// For a job without a schedule, the position in `due_runs` at which its old failures begin.
    pub(super) first_old_run: Option<usize>,
    pub(super) rival: Option<Schedule>,
    pub(super) shares_name: bool,
}

/// What became of one planned time of a job.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DueRun {
    /// The ID of its period.
    pub period: String,
    /// The planned time, if it is known.
    pub scheduled_time: Option<SystemTime>,
    /// [`Succeeded`](JobState::Succeeded), [`Running`](JobState::Running), [`Failed`](JobState::Failed),
    /// [`Missed`](JobState::Missed) or [`Skipped`](JobState::Skipped). A failure stands while a retry is running.
    pub state: JobState,
    /// Its record, if a host wrote one.
    pub run: Option<RunRecord>,
    /// When it reached this state.
    pub since: SystemTime,
    /// True for a [missed](JobState::Missed) run that can still start, and is only waiting for its turn at a lock.
    pub is_waiting: bool,
    /// `None` without a schedule.
    pub(super) term: Option<Term>,
    /// True if another schedule has taken the place of the one of `term`.
    pub(super) is_superseded: bool,
}

/// The schedule that planned a [`DueRun`], for the command's advice.
#[derive(Debug)]
pub struct Origin {
    /// The schedule, in the zone that it had then.
    pub schedule: Schedule,
    /// True for a job per period, which has no planned times.
    pub is_per_period: bool,
    /// True if the run's ID is a time in UTC, whatever the zone of `schedule`.
    pub has_id_in_utc: bool,
    /// How late a run may start, if the job has its own limit.
    pub grace: Option<Duration>,
    /// True if no further runs are due on this schedule in this zone.
    pub has_ended: bool,
    /// True if retiring `schedule` dismisses the run, and leaves the job monitored.
    pub is_dismissible: bool,
}

impl Origin {
    /// Returns `None` for a run without a schedule.
    pub fn of(due: &DueRun) -> Option<Origin> {
        let term = due.term.as_ref()?;
        let recorded = due.run.as_ref().and_then(Schedule::of_run);
        let was_started_after_change = due.run.as_ref().is_some_and(|run| run.started_ms >= term.until_ms);
        let schedule = recorded.or_else(|| term.schedule())?;
        Some(Origin {
            is_per_period: schedule.is_period() && !term.has_planned_times,
            has_id_in_utc: Interval::is_id_in_utc(&due.period),
            schedule,
            grace: term.grace_ms.map(Duration::from_millis),
            has_ended: term.has_ended(),
            is_dismissible: due.is_superseded && !was_started_after_change,
        })
    }
}

/// The state of a job, or of one of its planned times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JobState {
    /// The run succeeded.
    Succeeded,
    /// The run is in progress, and the next one is not late yet.
    Running,
    /// The run failed or was abandoned.
    Failed,
    /// The run has not been started, and is late.
    Missed,
    /// The run is late because an earlier one has not ended, or because its start is waiting for a lock.
    Blocked,
    /// The run was left out on purpose: during a pause, within the job's [grace](crate::Job::missed_after), or because
    /// it was planned before its schedule was declared.
    Skipped,
    /// The job is [paused](crate::Locks::pause_job).
    Paused,
    /// Nothing has failed, but the job has a [run from the future](JobStatus::future_run).
    Future,
    /// The schedule is [declared](crate::Job::declare), and no planned time has come due yet.
    New,
    /// Nothing has failed, but hosts keep starting the job on two schedules, which skip each other's runs. Update the
    /// hosts that have the old schedule, or give each job its own name.
    Contested,
}

impl JobState {
    /// Returns true if the job needs no attention.
    pub fn is_healthy(self) -> bool {
        matches!(self, JobState::Succeeded | JobState::Running | JobState::Skipped | JobState::Paused | JobState::New)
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
            JobState::Skipped => "skipped",
            JobState::Paused => "paused",
            JobState::Future => "future",
            JobState::Contested => "contested",
            JobState::New => "new",
        })
    }
}

impl JobStatus {
    /// Returns the latest run that succeeded.
    pub fn last_success(&self) -> Option<&RunRecord> {
        self.runs.iter().find(|run| run.outcome == RunOutcome::Succeeded)
    }

    /// The planned time before which `due_runs` may have gaps.
    fn complete_since(&self) -> Option<SystemTime> {
        let Some(horizon) = self.horizon else {
            // A schedule that only runs by hand has nothing but its records.
            return self.due_runs.get(RunRecord::KEPT - 1)?.scheduled_time;
        };
        self.due_runs.iter().filter_map(|due| due.scheduled_time).filter(|time| *time > horizon).min()
    }

    /// The due runs without the much older ones that have kept a record, for the command.
    #[doc(hidden)]
    pub fn consecutive_runs(&self) -> &[DueRun] {
        let complete_since = self.complete_since();
        let complete = self.due_runs.iter().take_while(|due| due.scheduled_time >= complete_since).count();
        &self.due_runs[..self.first_old_run.unwrap_or(complete)]
    }

    /// The other schedule of a [contested](JobState::Contested) job, even if its state is a failure, for the command.
    #[doc(hidden)]
    pub fn rival(&self) -> Option<&Schedule> {
        self.rival.as_ref()
    }

    /// True if this is one of several active schedules that version 0.2.0 or earlier has stored, for the command.
    #[doc(hidden)]
    pub fn shares_name(&self) -> bool {
        self.shares_name
    }

    /// Counts the [due runs](JobStatus::due_runs) that failed or were missed since the last one that succeeded.
    pub fn problems_since_success(&self) -> usize {
        open_problems(&self.due_runs).count()
    }

    /// Returns the latest planned time that failed or became missed at `time` or later, even if a success has followed.
    /// A planned time that a retry or a late start has completed is no problem.
    ///
    /// It sees the failures among the job's [recent records](RunRecord::KEPT), and the newest four before those. It also
    /// sees a miss that is too old for [`due_runs`](JobStatus::due_runs).
    pub fn problem_since(&self, time: SystemTime) -> Option<&DueRun> {
        let is_problem = |due: &&DueRun| !due.state.is_healthy() && due.since >= time;
        let listed = self.due_runs.iter().find(is_problem);
        let older = self.older_miss.as_ref().filter(is_problem);
        listed.into_iter().chain(older).max_by_key(|due| due.scheduled_time)
    }
}

impl DueRun {
    pub(super) fn unrecorded(period: String, state: JobState, since: SystemTime) -> DueRun {
        DueRun {
            period,
            scheduled_time: None,
            state,
            run: None,
            since,
            is_waiting: false,
            term: None,
            is_superseded: false,
        }
    }

    pub(super) fn has_record(&self, run: &RunRecord) -> bool {
        self.run.as_ref().is_some_and(|own| own.is(run))
    }

    /// A success also stands while an operator repeats it.
    fn has_succeeded(&self) -> bool {
        self.state.is_healthy() && self.run.as_ref().is_some_and(RunRecord::has_succeeded)
    }

    /// True if earlier planned times cannot change whether the job is healthy.
    pub(in crate::client::jobs) fn is_conclusive(&self) -> bool {
        self.has_succeeded() || !self.state.is_healthy()
    }
}

/// The failures and misses that no success has followed, the latest first.
pub(in crate::client::jobs) fn open_problems(due_runs: &[DueRun]) -> impl Iterator<Item = &DueRun> {
    let since_success = due_runs.iter().take_while(|due| !due.has_succeeded());
    since_success.filter(|due| !due.state.is_healthy())
}
