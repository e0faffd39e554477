//! [`RunId`]: which period a start belongs to, and which records are of the same period.
//!
//! An ID is the date if the period consists of whole days, and otherwise its start time. Periods of an hour or less are
//! named in UTC unless the job sets a zone. Stored records have these IDs, so neither rule can change.
//!
//! A record belongs to a start's period in these cases:
//!
//! 1. One of them comes from `once_for`, and the IDs are equal.
//! 2. The intervals are equal, unless two different schedules in one zone merely share this interval, as "daily" and "on
//!    weekdays" do. Schedules are compared by the times and dates that they plan, not by their text.
//! 3. The schedules are equal, their zones differ, and the periods have the same date or overlap and begin at the same
//!    time of day. Periods of an hour or less are excluded, because a repeated hour contains the same time of day twice.

use std::time::Duration;

use super::record::{self, RunOutcome, RunRecord};
use crate::client::jobs::calendar::{Interval, PlannedTime, Schedule};
use crate::types::duration_text::saturating_millis;
use crate::types::{Error, Result};

const HOUR: Duration = Duration::from_secs(3600);
/// The length of `2026-03-29T03:00:00`, the part of an ID before its offset.
const WALL_TIME_BYTES: usize = 19;

/// The identity of a run.
#[derive(Clone, Debug)]
pub(in crate::client::jobs) enum RunId {
    /// An ID that the caller chose.
    Given(String),
    /// One interval of a schedule.
    Planned(Schedule, Interval),
}

impl RunId {
    pub(in crate::client::jobs) fn given(id: &str) -> Result<RunId> {
        if id.trim().is_empty() {
            return Err(Error::invalid_config("the period ID is empty; check the variable that it comes from"));
        }
        if id.len() > RunRecord::MAX_TEXT_BYTES || id.contains(char::is_control) {
            let start: String = id.chars().take(60).collect();
            let limit = RunRecord::MAX_TEXT_BYTES;
            let text = format!("invalid period ID {start:?}: use at most {limit} bytes and no control characters");
            return Err(Error::invalid_config(text));
        }
        Ok(RunId::Given(id.to_owned()))
    }

    pub(in crate::client::jobs) fn text(&self) -> &str {
        match self {
            RunId::Given(id) => id,
            RunId::Planned(_, interval) => &interval.id,
        }
    }

    /// The ID, if the caller chose it.
    pub(in crate::client::jobs) fn given_text(&self) -> Option<&str> {
        match self {
            RunId::Given(id) => Some(id),
            RunId::Planned(..) => None,
        }
    }

    pub(in crate::client::jobs) fn interval(&self) -> Option<&Interval> {
        match self {
            RunId::Given(_) => None,
            RunId::Planned(_, interval) => Some(interval),
        }
    }

    /// True if `run` is a record of this period.
    pub(in crate::client::jobs) fn matches(&self, run: &RunRecord) -> bool {
        // An ID that a caller chose, on either side, is compared as text.
        let RunId::Planned(schedule, interval) = self else { return run.period == self.text() };
        let Some(end_ms) = run.period_end_ms else { return run.period == interval.id };

        if has_interval(run, interval) {
            // Parsing the record's schedule is slow, and seldom needed.
            if run.schedule.as_deref() == Some(schedule.text()) {
                return true;
            }
            let Some(other) = Schedule::of_run(run) else { return true };
            // In one zone, two schedules can share an interval, as "daily" and "on weekdays" do on Tuesday.
            return other.has_same_times(schedule)
                || other.offset_at(interval.start) != schedule.offset_at(interval.start);
        }
        // Hosts that disagree about the zone still run each date or time of day only once.
        has_same_wall_time(run, end_ms, interval)
            && Schedule::of_run(run).is_none_or(|other| other.has_same_times(schedule))
    }

    /// Fills in the fields of a new record that identify its period.
    pub(in crate::client::jobs) fn describe(&self, run: &mut RunRecord) {
        run.period = self.text().to_owned();
        if let RunId::Planned(schedule, interval) = self {
            run.period_start_ms = Some(record::unix_millis(interval.start));
            run.period_end_ms = Some(record::unix_millis(interval.end));
            schedule.describe(run);
        }
    }

    /// The latest run of this schedule, if its host planned other instants because of its time zone.
    pub(in crate::client::jobs) fn find_other_zone<'r>(&self, runs: &'r [RunRecord]) -> Option<&'r RunRecord> {
        let RunId::Planned(schedule, _) = self else { return None };
        let run = latest_run_of(schedule, runs)?;
        if has_other_zone(run, schedule) { Some(run) } else { None }
    }
}

/// True if `run` is of this schedule in another zone, and takes up a part of `interval`.
///
/// That is defined only for evenly spaced times. Otherwise a night would count as one period, and cover all the runs of
/// a working day in a distant zone.
pub(in crate::client::jobs) fn overlaps_in_other_zone(run: &RunRecord, planned: &PlannedTime) -> bool {
    let Some(period) = run.planned_period() else { return false };
    let schedule = &planned.schedule;
    if !planned.overlaps(&period) || !has_other_zone(run, schedule) || !names_schedule(run, schedule) {
        return false;
    }
    // The last period before a weekend is longer than the others.
    let distance = period.start.duration_since(planned.time()).unwrap_or_else(|earlier| earlier.duration());
    schedule.spacing().is_some_and(|spacing| distance < spacing)
}

fn has_other_zone(run: &RunRecord, schedule: &Schedule) -> bool {
    let is_same_zone = run.time_zone.is_some() && run.time_zone == schedule.time_zone();
    !is_same_zone && !is_interval_of(schedule, run)
}

/// Names `schedule` in the records of its intervals that name none, which version 0.1.0 wrote last.
pub(in crate::client::jobs) fn adopt(schedule: &Schedule, runs: &mut [RunRecord]) {
    for run in runs {
        if run.schedule.is_none() && is_interval_of(schedule, run) {
            schedule.describe(run);
        }
    }
}

/// Removes the records of this schedule from `runs`, and returns them.
pub(in crate::client::jobs) fn take_runs_of(schedule: &Schedule, runs: &mut Vec<RunRecord>) -> Vec<RunRecord> {
    adopt(schedule, runs);
    // Comparing two schedules is slow, so each spelling is compared once.
    let mut spellings: Vec<(Option<String>, bool)> = Vec::new();
    let is_own = |run: &mut RunRecord| {
        if let Some((_, is_same)) = spellings.iter().find(|(text, _)| *text == run.schedule) {
            return *is_same;
        }
        let is_same = names_schedule(run, schedule);
        spellings.push((run.schedule.clone(), is_same));
        is_same
    };
    runs.extract_if(.., is_own).collect()
}

/// The latest record of this schedule, apart from those of missed runs and of runs by hand.
fn latest_run_of<'r>(schedule: &Schedule, runs: &'r [RunRecord]) -> Option<&'r RunRecord> {
    let mut spellings = Vec::new();
    for run in runs.iter().rev() {
        if run.outcome == RunOutcome::Missed || run.manual {
            continue;
        }
        if spellings.contains(&&run.schedule) {
            continue;
        }
        spellings.push(&run.schedule);
        if names_schedule(run, schedule) {
            return Some(run);
        }
    }
    None
}

/// True if the record names this schedule, in any spelling.
fn names_schedule(run: &RunRecord, schedule: &Schedule) -> bool {
    Schedule::of_run(run).is_some_and(|other| other.has_same_times(schedule))
}

/// True if the record's period is one that `schedule` plans.
fn is_interval_of(schedule: &Schedule, run: &RunRecord) -> bool {
    let Some(end_ms) = run.period_end_ms else { return false };
    let last_moment = record::from_unix_millis(end_ms.saturating_sub(1));
    schedule.interval_at(last_moment).is_ok_and(|interval| has_interval(run, &interval))
}

fn has_interval(run: &RunRecord, interval: &Interval) -> bool {
    if run.period_end_ms != Some(record::unix_millis(interval.end)) {
        return false;
    }
    match run.period_start_ms() {
        Some(start_ms) => start_ms == record::unix_millis(interval.start),
        None => run.period == interval.id,
    }
}

/// True if the record's period, which ends at `end_ms`, has the date or time of day of `interval` in another zone.
fn has_same_wall_time(run: &RunRecord, end_ms: u64, interval: &Interval) -> bool {
    let our_start_ms = record::unix_millis(interval.start);
    let our_end_ms = record::unix_millis(interval.end);
    let Some(wall_time) = interval.id.get(..WALL_TIME_BYTES) else {
        // The ID is a date. A period of another length ends at least one short day earlier or later.
        return run.period == interval.id && end_ms.abs_diff(our_end_ms) < saturating_millis(23 * HOUR);
    };
    let overlaps = our_start_ms < end_ms && run.period_start_ms.is_some_and(|start_ms| start_ms < our_end_ms);
    // Shorter periods are excluded, because a repeated hour has each time of day twice.
    overlaps && interval.length() > HOUR && run.period.starts_with(wall_time)
}
