//! Computes a job's health from its schedules and records.
//!
//! 1. A schedule continues the [`History`] of those that it replaced.
//! 2. Each planned time of that history that has come due gets a state.
//! 3. The schedule is unhealthy from a planned time that failed or was missed until a later one has succeeded.
//!
//! The order is that of the planned times, not of the starts, so repeating an old run by hand neither raises nor clears
//! an alert.

use std::time::{Duration, SystemTime};

use super::contest;
use super::due_runs::{self, Judged};
use super::observation::Observation;
use super::status::{self, DueRun, JobState, JobStatus};
use crate::client::jobs::calendar::{PlannedTime, Schedule};
use crate::client::jobs::records::identity::{self, RunId};
use crate::client::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::client::jobs::records::retention;
use crate::client::jobs::schedules::definition::Definition;
use crate::client::jobs::schedules::history::History;
use crate::client::jobs::starting::rules::Bar;
use crate::types::{Error, ErrorExt as _, Result};

const MILLISECOND: Duration = Duration::from_millis(1);

/// The status of each schedule.
pub(in crate::client::jobs) fn statuses(seen: &Observation<'_>) -> Result<Vec<JobStatus>> {
    let latest_first = || seen.contents.runs.iter().rev();
    let mut left: Vec<_> = latest_first().cloned().collect();
    let mut statuses = Vec::new();
    let mut last_scheduled_ms = None;
    for definition in seen.contents.definitions.iter() {
        let Some(schedule) = definition.schedule() else {
            if definition.is_monitored() {
                return Err(unreadable(definition));
            }
            continue;
        };
        let runs = identity::take_runs_of(&schedule, &mut left);
        last_scheduled_ms = last_scheduled_ms.max(runs.first().map(|run| run.started_ms));
        if definition.is_active() || (definition.is_monitored() && !runs.is_empty()) {
            statuses.push(of_schedule(seen, definition, schedule, runs)?);
        }
    }
    // New schedules come first, and then the one that ran last.
    statuses.sort_by_key(|status| latest_first().position(|run| run.is(&status.runs[0])));

    // What is left are periods that name no schedule, and IDs that the caller gave.
    let unnamed: Vec<_> = left.extract_if(.., |run| run.period_end_ms.is_some()).collect();
    let given = left;
    // Unnamed periods that ended before a named schedule last ran are from a schedule that was replaced.
    if unnamed.first().is_some_and(|run| run.period_end_ms > last_scheduled_ms) {
        statuses.push(without_schedule(seen, unnamed));
    }
    if !given.is_empty() {
        statuses.push(without_schedule(seen, given));
    }
    Ok(statuses)
}

fn unreadable(definition: &Definition) -> Error {
    let text = &definition.text;
    Error::unexpected_reply(format!("cannot read the stored schedule {text:?}; upgrade leasehold, or retire its job"))
}

fn of_schedule(
    seen: &Observation<'_>,
    definition: &Definition,
    schedule: Schedule,
    own_runs: Vec<RunRecord>,
) -> Result<JobStatus> {
    let history = History::of(seen.contents, definition);
    let mut runs = with_inherited_runs(&history, own_runs);
    let Judged { due_runs, horizon, older_miss } = due_runs::of(seen, &history, &runs)?;

    let is_new = runs.is_empty() && due_runs.is_empty();
    if runs.is_empty() {
        runs.push(before_first_run(seen, definition, &schedule)?);
    }
    let mut status = judge(seen, runs, due_runs);
    if is_new {
        // This shows which planned time a catch-up has left out.
        status.due_runs.push(seen.due_run(&status.runs[0]));
    }
    if definition.is_active() {
        status.next_run = Some(next_run(seen, &history, &schedule, status.paused_until)?);
        status.shares_name = seen.contents.definitions.active_of_kind(definition.has_planned_times).count() > 1;
        status.rival = contest::rival(seen, &history);
    }
    if status.state.is_healthy() && status.rival.is_some() {
        status.state = JobState::Contested;
    }
    status.horizon = horizon;
    status.older_miss = older_miss;
    status.schedule = Some(schedule);
    Ok(status)
}

/// The records of the whole history, the latest first.
fn with_inherited_runs(history: &History<'_>, own_runs: Vec<RunRecord>) -> Vec<RunRecord> {
    if !history.has_changed() {
        return own_runs;
    }
    let mut runs = Vec::new();
    for run in history.contents.runs.iter().rev() {
        // The schedule's own copy of a record that names no schedule has been given its name.
        if let Some(own) = own_runs.iter().find(|own| own.is(run)) {
            runs.push(own.clone());
        } else if history.term_of(run).is_some() {
            runs.push(run.clone());
        }
    }
    runs
}

/// The next planned time that is due, is not paused, and did not run before a change.
fn next_run(
    seen: &Observation<'_>,
    history: &History<'_>,
    schedule: &Schedule,
    paused_until: Option<SystemTime>,
) -> Result<SystemTime> {
    let since = record::from_unix_millis(history.definition.due_from_ms());
    let mut next_run = schedule.next_after(seen.now.max(since - MILLISECOND))?;
    // A run that is planned for the very end of a pause takes place.
    if let Some(until) = paused_until
        && let Ok(after_pause) = schedule.next_after(until - MILLISECOND)
    {
        next_run = next_run.max(after_pause);
    }
    let term = history.definition.term();
    let has_run =
        |planned: PlannedTime| history.has_run(&planned) || history.overlapping_run(&term, &planned).is_some();
    while history.has_changed()
        && let Ok(interval) = schedule.interval_at(next_run)
        && has_run(PlannedTime::new(schedule, &interval))
    {
        next_run = interval.end;
    }
    Ok(next_run)
}

/// Derives the job's state. A problem comes first, then a run from the future, and then the last due run.
fn judge(seen: &Observation<'_>, runs: Vec<RunRecord>, due_runs: Vec<DueRun>) -> JobStatus {
    let pause = seen.contents.pauses.active(record::unix_millis(seen.now));
    let future_run = runs.iter().find(|run| run.is_from_future(seen.read_at)).cloned();
    let problem = status::open_problems(&due_runs).next();

    let state;
    let period;
    if let Some(problem) = problem {
        state =
            if problem.is_waiting || seen.is_blocked(problem, &due_runs) { JobState::Blocked } else { problem.state };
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
    JobStatus {
        schedule: None,
        runs,
        state,
        period,
        next_run: None,
        due_runs,
        paused_until,
        future_run,
        horizon: None,
        older_miss: None,
        first_old_run: None,
        rival: None,
        shares_name: false,
    }
}

/// Stands in for the records of a schedule that has none, because [`JobStatus::runs`] is never empty.
fn before_first_run(seen: &Observation<'_>, definition: &Definition, schedule: &Schedule) -> Result<RunRecord> {
    let interval = schedule.interval_at(record::from_unix_millis(definition.due_from_ms()) - MILLISECOND)?;
    let mut run =
        RunRecord::without_host(RunOutcome::Skipped, definition.created_ms.min(record::unix_millis(seen.now)));
    let bar = if definition.is_successor { Bar::Predecessor } else { Bar::Inactive };
    run.reason = bar.reason().to_owned();
    RunId::Planned(schedule.clone(), interval).describe(&mut run);
    Ok(run)
}

fn without_schedule(seen: &Observation<'_>, runs: Vec<RunRecord>) -> JobStatus {
    let mut due_runs = Vec::new();
    if let Some(due) = after_unnamed_period(seen, &runs[0]) {
        due_runs.push(due);
    }
    due_runs.extend(runs.iter().map(|run| seen.due_run(run)));
    // Without planned times, nothing else shows where records were dropped.
    let old_runs = retention::old_runs(&seen.contents.runs, &seen.contents.definitions);
    let first_old_run = due_runs.iter().position(|due| old_runs.iter().any(|run| due.has_record(run)));
    JobStatus { first_old_run, ..judge(seen, runs, due_runs) }
}

/// The period after one whose record names no schedule, once it is over. It is assumed to be as long.
fn after_unnamed_period(seen: &Observation<'_>, latest: &RunRecord) -> Option<DueRun> {
    let end_ms = latest.period_end_ms?;
    let start_ms = match latest.period_start_ms() {
        Some(start_ms) => start_ms,
        None => {
            let midnight = format!("{}T00:00Z", latest.period).parse::<jiff::Timestamp>().ok()?;
            midnight.as_millisecond().try_into().ok()?
        }
    };
    let missed_ms = end_ms.saturating_add(end_ms.saturating_sub(start_ms));
    if record::unix_millis(seen.now) < missed_ms {
        return None;
    }
    let period = format!("after {}", latest.period);
    Some(DueRun::unrecorded(period, JobState::Missed, record::from_unix_millis(missed_ms)))
}
