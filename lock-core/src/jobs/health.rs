//! [`History`]: computes a job's health from its records.
//!
//! Each planned time that has come due gets a state, whether or not a host wrote a record for it. A job is unhealthy
//! from a planned time that failed or was missed until a later planned time has succeeded. The order is that of the
//! planned times, not of the starts, so repeating an old run by hand neither raises nor clears an alert.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use super::calendar::{Interval, Schedule};
use super::identity::{self, RunId};
use super::pause::{Pause, Pauses};
use super::record::{self, RunOutcome, RunRecord};
use super::status::{self, DueRun, JobState, JobStatus};
use crate::types::Result;

/// How long after its planned time a run may start, unless half of its period is less.
const DEFAULT_GRACE: Duration = Duration::from_secs(5 * 60);
const MILLISECOND: Duration = Duration::from_millis(1);

/// The records of one name, as seen at one time.
pub(super) struct History<'a> {
    /// The latest first.
    pub(super) runs: &'a [RunRecord],
    pub(super) pauses: &'a Pauses,
    /// The time before the records were read, so that a slow store makes no run look late.
    pub(super) now: SystemTime,
    /// The time after they were read, so that a slow store puts no run in the future.
    pub(super) read_at: SystemTime,
    /// How long after its planned time a run may start, or `None` for the default.
    pub(super) grace: Option<Duration>,
}

impl History<'_> {
    /// The status of each schedule.
    pub(super) fn statuses(&self) -> Result<Vec<JobStatus>> {
        let mut left = self.runs.to_vec();
        let mut statuses = Vec::new();
        while let Some(schedule) = left.iter().find_map(Schedule::of_run) {
            let runs = identity::take_runs_of(&schedule, &mut left);
            statuses.push(self.of_schedule(schedule, runs)?);
        }
        // What is left are periods that name no schedule, and IDs that the caller gave.
        let unnamed: Vec<_> = left.extract_if(.., |run| run.period_end_ms.is_some()).collect();
        let given = left;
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
        let mut due_runs = self.recent_due_runs(&schedule, &runs)?;
        // Older records count too, such as a failure before a long pause.
        for run in &runs {
            let is_listed = due_runs.iter().any(|due| due.period == run.period || due.has_record(run));
            if !is_listed && !run.is_from_future(self.read_at) {
                due_runs.push(self.of_record(run));
            }
        }
        due_runs.sort_by_key(|due| Reverse(due.scheduled_time));

        let mut status = self.judge(runs, due_runs);
        let mut next_run = schedule.next_after(self.now)?;
        // A run that is planned for the very end of a pause takes place.
        if let Some(until) = status.paused_until
            && let Ok(after_pause) = schedule.next_after(until - MILLISECOND)
        {
            next_run = next_run.max(after_pause);
        }
        status.next_run = Some(next_run);
        status.schedule = Some(schedule);
        Ok(status)
    }

    /// Walks back through the planned times, as far as the lack of a record proves that no host started one.
    fn recent_due_runs(&self, schedule: &Schedule, runs: &[RunRecord]) -> Result<Vec<DueRun>> {
        // A run by hand does not show how the job is usually started.
        let last_regular = runs.iter().find(|run| run.planned || !run.manual);
        let has_planned_times = !schedule.is_period() || last_regular.is_some_and(|run| run.planned);
        let complete_since = self.complete_since(runs);
        let mut interval =
            if has_planned_times { schedule.interval_of_start(self.now)? } else { schedule.interval_at(self.now)? };
        let mut is_current = true;
        let mut due_runs = Vec::new();
        loop {
            let run = self.find(schedule, &interval);
            if run.is_none() && interval.start < complete_since {
                break;
            }
            let deadline = if has_planned_times { self.deadline(&interval) } else { interval.end };
            let pause = self.pause_before(deadline, &interval);

            if let Some(run) = run {
                due_runs.push(DueRun { scheduled_time: Some(interval.start), ..self.of_record(run) });
            } else if !is_current || self.now >= deadline {
                let state = if pause.is_some() { JobState::Skipped } else { JobState::Missed };
                let since = deadline.min(self.now);
                due_runs.push(DueRun {
                    period: interval.id,
                    scheduled_time: Some(interval.start),
                    state,
                    run: None,
                    since,
                });
            }

            let mut earlier = interval.start - MILLISECOND;
            if due_runs.len() >= RunRecord::KEPT {
                // However long a pause is, it must not hide a miss just before it.
                let Some(pause) = pause else { break };
                earlier = earlier.min(record::from_unix_millis(pause.from_ms));
            }
            let previous = schedule.interval_at(earlier)?;
            if previous.start >= interval.start {
                // Around a clock change, a period of several hours can map an earlier time to itself.
                break;
            }
            interval = previous;
            is_current = false;
        }
        Ok(due_runs)
    }

    /// The pause that may have turned away the hosts between the start of `interval` and its deadline.
    fn pause_before(&self, deadline: SystemTime, interval: &Interval) -> Option<&Pause> {
        let start_ms = record::unix_millis(interval.start);
        let last_chance_ms = record::unix_millis(deadline).saturating_sub(1).max(start_ms);
        self.pauses.during(start_ms..=last_chance_ms)
    }

    /// The time from which a run without a record counts as missed.
    fn deadline(&self, interval: &Interval) -> SystemTime {
        // The default leaves half of each period in which a monitor can see the miss.
        let grace = self.grace.unwrap_or(DEFAULT_GRACE.min(interval.length() / 2));
        interval.start + grace.min(interval.length())
    }

    /// The time since which this schedule has existed, and has lost no record of a success or of a pause.
    fn complete_since(&self, runs: &[RunRecord]) -> SystemTime {
        let started_count = self.runs.iter().filter(|run| run.was_started()).count();
        let may_have_lost_runs = started_count >= RunRecord::KEPT / 2;
        let past: Vec<_> = runs.iter().filter(|run| !run.is_from_future(self.read_at)).collect();
        let mut oldest = past.last();
        if may_have_lost_runs {
            // Records without a start have their own limit, so they outlast the runs that followed them.
            oldest = past.iter().rfind(|run| run.was_started()).or(oldest);
        }
        let mut oldest_ms = match oldest {
            Some(run) => run.started_ms.max(run.period_start_ms.unwrap_or(0)),
            None => u64::MAX,
        };
        if !may_have_lost_runs {
            // A later attempt has replaced the record that showed how early the schedule was in use.
            for run in past.iter().filter(|run| run.attempt > 1) {
                oldest_ms = oldest_ms.min(run.period_start_ms.unwrap_or(u64::MAX));
            }
        }
        record::from_unix_millis(oldest_ms.max(self.pauses.complete_since_ms()))
    }

    fn without_schedule(&self, runs: Vec<RunRecord>) -> JobStatus {
        let mut due_runs = Vec::new();
        if let Some(due) = self.after_unnamed_period(&runs[0]) {
            due_runs.push(due);
        }
        due_runs.extend(runs.iter().map(|run| self.of_record(run)));
        self.judge(runs, due_runs)
    }

    /// The period after one of version 0.1.0, once it is over. It is assumed to be as long.
    fn after_unnamed_period(&self, latest: &RunRecord) -> Option<DueRun> {
        let end_ms = latest.period_end_ms?;
        let start_ms = match latest.period_start_ms() {
            Some(start_ms) => start_ms,
            None => {
                let midnight = format!("{}T00:00Z", latest.period).parse::<jiff::Timestamp>().ok()?;
                midnight.as_millisecond().try_into().ok()?
            }
        };
        let missed_ms = end_ms.saturating_add(end_ms.saturating_sub(start_ms));
        if record::unix_millis(self.now) < missed_ms {
            return None;
        }
        Some(DueRun {
            period: format!("after {}", latest.period),
            scheduled_time: None,
            state: JobState::Missed,
            run: None,
            since: record::from_unix_millis(missed_ms),
        })
    }

    /// The record of this interval. One of a started run is preferred.
    fn find(&self, schedule: &Schedule, interval: &Interval) -> Option<&RunRecord> {
        let id = RunId::Planned(schedule.clone(), interval.clone());
        self.runs.iter().filter(|run| id.matches(run)).min_by_key(|run| !run.was_started())
    }

    fn of_record(&self, run: &RunRecord) -> DueRun {
        let state = match run.outcome {
            RunOutcome::Succeeded => JobState::Succeeded,
            // A retry replaces the record of the failure, but does not end it.
            RunOutcome::Running if run.attempt > 1 && !run.repeats_success => JobState::Failed,
            RunOutcome::Running => JobState::Running,
            RunOutcome::Failed | RunOutcome::Abandoned => JobState::Failed,
            RunOutcome::Missed => JobState::Missed,
            RunOutcome::Skipped => JobState::Skipped,
        };
        let since = if run.outcome == RunOutcome::Abandoned {
            // Nobody recorded its end, but that was before the next run began.
            let later = self.runs.iter().filter(|other| other.was_started() && other.started_ms > run.started_ms);
            later.map(RunRecord::started).min().unwrap_or(self.now)
        } else {
            record::from_unix_millis(run.ended_ms())
        };
        DueRun {
            period: run.period.clone(),
            scheduled_time: run.scheduled_time(),
            state,
            run: Some(run.clone()),
            since,
        }
    }

    /// Derives the job's state. A problem comes first, then a run from the future, and then the last due run.
    fn judge(&self, runs: Vec<RunRecord>, due_runs: Vec<DueRun>) -> JobStatus {
        let pause = self.pauses.active(record::unix_millis(self.now));
        let future_run = runs.iter().find(|run| run.is_from_future(self.read_at)).cloned();
        let problem = status::open_problems(&due_runs).next();

        let state;
        let period;
        if let Some(problem) = problem {
            state = if self.is_blocked(problem, &due_runs) { JobState::Blocked } else { problem.state };
            period = problem.period.clone();
        } else if let Some(run) = &future_run {
            state = JobState::Future;
            period = run.period.clone();
        } else if let Some(last) = due_runs.first() {
            state = if pause.is_some() && last.state != JobState::Running { JobState::Paused } else { last.state };
            period = last.period.clone();
        } else {
            // There are records, but none of them has come due.
            state = JobState::Future;
            period = runs[0].period.clone();
        }
        let paused_until = pause.map(|pause| record::from_unix_millis(pause.until_ms));
        JobStatus { schedule: None, runs, state, period, next_run: None, due_runs, paused_until, future_run }
    }

    /// True for a miss whose cause, a run of any schedule, still holds the lock.
    fn is_blocked(&self, problem: &DueRun, due_runs: &[DueRun]) -> bool {
        if problem.state != JobState::Missed {
            return false;
        }
        let later: Vec<_> = due_runs.iter().take_while(|due| due.period != problem.period).collect();
        self.runs.iter().any(|run| {
            let was_running = run.outcome == RunOutcome::Running && run.started() <= problem.since;
            was_running && !later.iter().any(|due| due.has_record(run))
        })
    }
}

impl DueRun {
    fn has_record(&self, run: &RunRecord) -> bool {
        self.run.as_ref().is_some_and(|own| own.is(run))
    }
}
