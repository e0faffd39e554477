//! [`RunId`]: which period a start belongs to, and which records are of the same period.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::calendar::{Interval, Schedule};
use super::record::{self, RunOutcome, RunRecord};
use crate::types::{Error, Result};

const HOUR: Duration = Duration::from_secs(3600);
/// The length of `2026-03-29T03:00:00`, the part of an ID before its offset.
const WALL_TIME_BYTES: usize = 19;

/// The identity of a run.
#[derive(Clone, Debug)]
pub(super) enum RunId {
    /// An ID that the caller chose.
    Given(String),
    /// One interval of a schedule.
    Planned(Schedule, Interval),
}

impl RunId {
    pub(super) fn given(id: &str) -> Result<RunId> {
        if id.trim().is_empty() {
            return Err(Error::invalid_config("the period ID is empty; check the variable that it comes from"));
        }
        if id.len() > RunRecord::MAX_TEXT_BYTES || id.contains(char::is_control) {
            let (start, limit) = (id.chars().take(60).collect::<String>(), RunRecord::MAX_TEXT_BYTES);
            let text = format!("invalid period ID {start:?}: use at most {limit} bytes and no control characters");
            return Err(Error::invalid_config(text));
        }
        Ok(RunId::Given(id.to_owned()))
    }

    pub(super) fn text(&self) -> &str {
        match self {
            RunId::Given(id) => id,
            RunId::Planned(_, interval) => &interval.id,
        }
    }

    pub(super) fn interval(&self) -> Option<&Interval> {
        match self {
            RunId::Given(_) => None,
            RunId::Planned(_, interval) => Some(interval),
        }
    }

    /// True if `run` is a record of this period.
    pub(super) fn matches(&self, run: &RunRecord) -> bool {
        let (RunId::Planned(schedule, interval), Some(end)) = (self, run.period_end_ms) else {
            return run.period == self.text();
        };
        if has_interval(run, interval) {
            // Parsing the record's schedule is slow, and seldom needed.
            if run.schedule.as_deref() == Some(schedule.text()) {
                return true;
            }
            // In one zone, two schedules can share an interval, as "daily" and "on weekdays" do on Tuesday.
            return Schedule::of_run(run).is_none_or(|other| {
                other.has_same_times(schedule) || other.offset_at(interval.start) != schedule.offset_at(interval.start)
            });
        }
        // Hosts that disagree about the zone still run each date or time of day only once.
        let (our_start, our_end) = (record::unix_millis(interval.start), record::unix_millis(interval.end));
        let is_same_wall_time = match interval.id.get(..WALL_TIME_BYTES) {
            // A period of another length ends at least one short day earlier or later.
            None => run.period == interval.id && end.abs_diff(our_end) < record::millis(23 * HOUR),
            Some(time) => {
                let overlaps = our_start < end && run.period_start_ms.is_some_and(|start| start < our_end);
                overlaps && interval.length() > HOUR && run.period.starts_with(time)
            }
        };
        is_same_wall_time && Schedule::of_run(run).is_none_or(|other| other.has_same_times(schedule))
    }

    /// Fills in the fields of a new record that identify its period.
    pub(super) fn describe(&self, run: &mut RunRecord) {
        run.period = self.text().to_owned();
        if let RunId::Planned(schedule, interval) = self {
            run.period_start_ms = Some(record::unix_millis(interval.start));
            run.period_end_ms = Some(record::unix_millis(interval.end));
            schedule.describe(run);
        }
    }

    /// The latest run of this schedule, if its host planned other instants because of its time zone.
    pub(super) fn find_other_zone<'r>(&self, runs: &'r [RunRecord]) -> Option<&'r RunRecord> {
        let RunId::Planned(schedule, _) = self else { return None };
        let mut seen = BTreeSet::new();
        let mut latest =
            runs.iter().rev().filter(|run| run.outcome != RunOutcome::Missed && seen.insert(&run.schedule));
        let run = latest.find(|run| Schedule::of_run(run).is_some_and(|other| other.has_same_times(schedule)))?;
        let is_same_zone = run.time_zone.is_some() && run.time_zone == schedule.time_zone();
        (!is_same_zone && !is_interval_of(schedule, run)).then_some(run)
    }
}

/// Names `schedule` in the records of its intervals that name none, which version 0.1.0 wrote last.
pub(super) fn adopt(schedule: &Schedule, runs: &mut [RunRecord]) {
    for run in runs.iter_mut().filter(|run| run.schedule.is_none() && is_interval_of(schedule, run)) {
        schedule.describe(run);
    }
}

/// Removes the records of this schedule from `runs`, and returns them.
pub(super) fn take_runs_of(schedule: &Schedule, runs: &mut Vec<RunRecord>) -> Vec<RunRecord> {
    adopt(schedule, runs);
    // Comparing two schedules is slow, so each spelling is compared once.
    let mut spellings = BTreeMap::new();
    let is_same = |run: &RunRecord| Schedule::of_run(run).is_some_and(|other| other.has_same_times(schedule));
    runs.extract_if(.., |run| *spellings.entry(run.schedule.clone()).or_insert_with(|| is_same(run))).collect()
}

fn is_interval_of(schedule: &Schedule, run: &RunRecord) -> bool {
    let last_moment = run.period_end_ms.map(|end| record::from_unix_millis(end.saturating_sub(1)));
    last_moment.and_then(|time| schedule.interval_at(time).ok()).is_some_and(|interval| has_interval(run, &interval))
}

fn has_interval(run: &RunRecord, interval: &Interval) -> bool {
    run.period_end_ms == Some(record::unix_millis(interval.end))
        && run.period_start_ms().map_or(run.period == interval.id, |start| start == record::unix_millis(interval.start))
}
