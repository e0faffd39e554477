//! [`History`]: computes a job's health from its definitions and records.
//!
//! Each planned time that has come due gets a state, whether or not a host wrote a record for it. A job is unhealthy
//! from a planned time that failed or was missed until a later planned time has succeeded. The order is that of the
//! planned times, not of the starts, so repeating an old run by hand neither raises nor clears an alert.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use super::status::{self, DueRun, JobState, JobStatus};
use crate::jobs::calendar::{Interval, Schedule};
use crate::jobs::records::identity::{self, RunId};
use crate::jobs::records::pause::Pauses;
use crate::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::jobs::schedules::definition::{Definition, Definitions};
use crate::jobs::starting::rules::Bar;
use crate::types::{Error, Result};

/// How long after the end of a run the one that it delayed may need to record its start.
const HANDOVER_TIME: Duration = Duration::from_secs(5);
const MILLISECOND: Duration = Duration::from_millis(1);

/// The records of one name, as seen at one time.
pub(in crate::jobs) struct History<'a> {
    /// The latest first.
    pub(in crate::jobs) runs: &'a [RunRecord],
    pub(in crate::jobs) definitions: &'a Definitions,
    pub(in crate::jobs) pauses: &'a Pauses,
    /// The time before the records were read, so that a slow store makes no run look late.
    pub(in crate::jobs) now: SystemTime,
    /// The time after they were read, so that a slow store puts no run in the future.
    pub(in crate::jobs) read_at: SystemTime,
    /// How long after its planned time a run may start, if its schedule does not say.
    pub(in crate::jobs) grace: Option<Duration>,
}

impl History<'_> {
    /// The status of each schedule.
    pub(in crate::jobs) fn statuses(&self) -> Result<Vec<JobStatus>> {
        let mut left = self.runs.to_vec();
        let mut statuses = Vec::new();
        let mut replaced_at = None;
        for definition in self.definitions.iter() {
            let Some(schedule) = definition.schedule() else {
                let text = format!(
                    "cannot read the stored schedule {:?}; upgrade leasehold, or retire its job",
                    definition.text
                );
                if definition.is_monitored() {
                    return Err(Error::unexpected_reply(text));
                }
                continue;
            };
            let runs = identity::take_runs_of(&schedule, &mut left);
            replaced_at = replaced_at.max(runs.first().map(|run| run.started_ms));
            if definition.is_active() || (definition.is_monitored() && !runs.is_empty()) {
                statuses.push(self.of_schedule(definition, schedule, runs)?);
            }
        }
        // New schedules come first, and then the one that ran last.
        statuses.sort_by_key(|status| self.runs.iter().position(|run| run.is(&status.runs[0])));
        // What is left are periods that name no schedule, and IDs that the caller gave.
        let unnamed: Vec<_> = left.extract_if(.., |run| run.period_end_ms.is_some()).collect();
        let given = left;
        // Records of version 0.1.0 that ended before a named schedule last ran are from a schedule that was replaced.
        if unnamed.first().is_some_and(|run| run.period_end_ms > replaced_at) {
            statuses.push(self.without_schedule(unnamed));
        }
        if !given.is_empty() {
            statuses.push(self.without_schedule(given));
        }
        Ok(statuses)
    }

    fn of_schedule(&self, definition: &Definition, schedule: Schedule, mut runs: Vec<RunRecord>) -> Result<JobStatus> {
        // The success of a time that has not come would hide every miss until then.
        let past =
            runs.iter().filter(|run| !run.is_from_future(self.read_at) && !run.is_planned_in_future(self.read_at));
        let recorded: Vec<_> = past.filter_map(|run| self.of_scheduled_record(definition, run)).collect();
        let mut due_runs = self.recent_due_runs(definition, &schedule, &recorded)?;
        // Older records count too, such as a failure before a long pause.
        for older in recorded {
            let has_record = |due: &DueRun| older.run.as_ref().is_some_and(|run| due.has_record(run));
            if !due_runs.iter().any(|due| due.period == older.period || has_record(due)) {
                due_runs.push(older);
            }
        }
        due_runs.sort_by_key(|due| Reverse(due.scheduled_time));

        let is_new = runs.is_empty() && due_runs.is_empty();
        if runs.is_empty() {
            runs.push(self.before_first_run(definition, &schedule)?);
        }
        let mut status = self.judge(runs, due_runs);
        if is_new {
            // This shows which planned time a catch-up has left out.
            status.due_runs.push(self.of_record(&status.runs[0]));
        }
        if definition.is_active() {
            status.next_run = Some(self.next_run(definition, &schedule, status.paused_until)?);
        }
        status.schedule = Some(schedule);
        Ok(status)
    }

    /// Stands in for the records of a schedule that has none, because [`JobStatus::runs`] is never empty.
    fn before_first_run(&self, definition: &Definition, schedule: &Schedule) -> Result<RunRecord> {
        let interval = schedule.interval_at(record::from_unix_millis(definition.since_ms) - MILLISECOND)?;
        let mut run =
            RunRecord::without_host(RunOutcome::Skipped, definition.created_ms.min(record::unix_millis(self.now)));
        let bar = if definition.is_successor { Bar::Predecessor } else { Bar::Inactive };
        run.reason = bar.reason().to_owned();
        RunId::Planned(schedule.clone(), interval).describe(&mut run);
        Ok(run)
    }

    fn next_run(
        &self,
        definition: &Definition,
        schedule: &Schedule,
        paused_until: Option<SystemTime>,
    ) -> Result<SystemTime> {
        let since = record::from_unix_millis(definition.since_ms);
        let mut next_run = schedule.next_after(self.now.max(since - MILLISECOND))?;
        // A run that is planned for the very end of a pause takes place.
        if let Some(until) = paused_until
            && let Ok(after_pause) = schedule.next_after(until - MILLISECOND)
        {
            next_run = next_run.max(after_pause);
        }
        Ok(next_run)
    }

    /// Walks back through the planned times since the schedule became active. It ends early only behind a success or
    /// a problem, so a time whose record may have been dropped never makes a job healthy.
    fn recent_due_runs(
        &self,
        definition: &Definition,
        schedule: &Schedule,
        recorded: &[DueRun],
    ) -> Result<Vec<DueRun>> {
        let mut interval = if definition.has_planned_times {
            schedule.interval_of_start(self.now)?
        } else {
            schedule.interval_at(self.now)?
        };
        let mut due_runs = Vec::new();
        while definition.is_due(&interval) {
            let run = self.find(schedule, &interval);
            let is_unknown = run.is_none() && definition.may_have_dropped(&interval);
            let is_full = due_runs.len() >= RunRecord::KEPT;
            let decides = |due: &DueRun| due.scheduled_time > Some(interval.start) && due.is_conclusive();
            if (is_unknown || is_full) && due_runs.iter().chain(recorded).any(decides) {
                break;
            }

            let deadline = definition.deadline(&interval, self.grace);
            let excuse = definition.excuse_for(&interval, self.pauses);
            let due = match run {
                Some(run) => self.of_scheduled_record(definition, run),
                None if self.now < deadline => None,
                None if excuse.is_some() => Some(DueRun::unrecorded(interval.id.clone(), JobState::Skipped, deadline)),
                None => Some(DueRun::unrecorded(interval.id.clone(), JobState::Missed, deadline)),
            };
            if let Some(mut due) = due {
                due.scheduled_time = Some(interval.start);
                due.is_waiting = self.now < interval.end && self.is_waiting(definition, &due);
                due_runs.push(due);
            }

            // A long grace or pause can contain any number of planned times, so the walk jumps over it.
            let mut earlier = interval.start - MILLISECOND;
            if let Some(grace_ms) = definition.grace_ms {
                earlier = earlier.min(record::from_unix_millis(record::unix_millis(self.now).saturating_sub(grace_ms)));
            }
            if is_full && let Some(paused) = excuse {
                earlier = earlier.min(record::from_unix_millis(paused.from_ms));
            }
            let previous = schedule.interval_at(earlier)?;
            if previous.start >= interval.start {
                // Around a clock change, a period of several hours can map an earlier time to itself.
                break;
            }
            interval = previous;
        }
        Ok(due_runs)
    }

    /// Returns `None` for a miss that the job's own grace still allows.
    fn of_scheduled_record(&self, definition: &Definition, run: &RunRecord) -> Option<DueRun> {
        let mut due = self.of_record(run);
        let Some(planned_ms) = run.period_start_ms() else { return Some(due) };
        // Version 0.1.2 also skipped runs that were due, when it took a second schedule for an edit.
        if run.outcome == RunOutcome::Skipped && planned_ms >= definition.since_ms {
            due.state = JobState::Missed;
        }
        if due.state == JobState::Missed
            && let Some(grace_ms) = definition.grace_ms
            && record::unix_millis(self.now) < planned_ms.saturating_add(grace_ms)
        {
            return None;
        }
        Some(due)
    }

    /// True if the run of the current period is late only because a lock is held.
    fn is_waiting(&self, definition: &Definition, due: &DueRun) -> bool {
        let has_waiter = definition.waiting_until_ms > Some(record::unix_millis(self.now));
        // A loop that is busy with its previous run has not started this one, and older versions do not say that they wait.
        let was_just_blocking = |run: &RunRecord| {
            let ended = record::from_unix_millis(run.ended_ms());
            (run.started()..ended).contains(&due.since) && self.now < ended + HANDOVER_TIME
        };
        let is_next = self.is_blocked(due, &[]) || (due.run.is_none() && self.runs.iter().any(was_just_blocking));
        due.state == JobState::Missed && (has_waiter || is_next)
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
        let period = format!("after {}", latest.period);
        Some(DueRun::unrecorded(period, JobState::Missed, record::from_unix_millis(missed_ms)))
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
            is_waiting: false,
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
            state = if problem.is_waiting || self.is_blocked(problem, &due_runs) {
                JobState::Blocked
            } else {
                problem.state
            };
            period = problem.period.clone();
        } else if let Some(run) = &future_run {
            state = JobState::Future;
            period = run.period.clone();
        } else if let Some(last) = due_runs.first() {
            state = if pause.is_some() && last.state != JobState::Running { JobState::Paused } else { last.state };
            period = last.period.clone();
        } else {
            state = if pause.is_some() { JobState::Paused } else { JobState::New };
            period = runs[0].period.clone();
        }
        debug_assert_eq!(state.is_healthy(), problem.is_none() && future_run.is_none(), "the job is {state}");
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
    fn unrecorded(period: String, state: JobState, since: SystemTime) -> DueRun {
        DueRun { period, scheduled_time: None, state, run: None, since, is_waiting: false }
    }

    fn has_record(&self, run: &RunRecord) -> bool {
        self.run.as_ref().is_some_and(|own| own.is(run))
    }
}
