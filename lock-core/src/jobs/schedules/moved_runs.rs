//! Where a new schedule begins, so that a run whose time has moved is neither repeated nor lost.
//!
//! Planned times of two schedules are the same run if they are less than half a period apart, by the shorter period.
//! So today's 03:00 and 04:00 are one run of a nightly job.

use std::time::SystemTime;

use super::definition::Definition;
use crate::jobs::calendar::{Interval, Schedule};
use crate::jobs::records::format::Contents;
use crate::jobs::records::identity::RunId;
use crate::jobs::records::record;
use crate::types::Result;

/// What another schedule has done about a planned time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counterpart {
    Started,
    /// It has the same run, which is still to come or was missed.
    Outstanding,
}

/// The time from which `schedule` is due, if it replaces `old` now.
pub(in crate::jobs) fn successor_since_ms(
    schedule: &Schedule,
    old: &Definition,
    contents: &Contents,
    now: SystemTime,
) -> Result<u64> {
    let latest = schedule.interval_at(now)?;
    let next = schedule.interval_at(latest.end)?;
    let first = if counterpart(&next, old, contents) == Some(Counterpart::Started) {
        next.end
    } else if counterpart(&latest, old, contents) == Some(Counterpart::Outstanding) {
        latest.start
    } else {
        next.start
    };
    Ok(record::unix_millis(first))
}

/// True if a schedule that is not active yet may catch up `interval`: the job is new, or that run is outstanding.
pub(in crate::jobs) fn may_begin_with(schedule: &Schedule, interval: &Interval, contents: &Contents) -> bool {
    let own = contents.definitions.get(schedule.text());
    let others: Vec<_> = contents.definitions.iter().filter(|other| Some(*other) != own).collect();
    let counterparts: Vec<_> = others.iter().filter_map(|other| counterpart(interval, other, contents)).collect();
    let is_outstanding = !counterparts.is_empty() && !counterparts.contains(&Counterpart::Started);
    others.is_empty() || is_outstanding
}

fn counterpart(interval: &Interval, other: &Definition, contents: &Contents) -> Option<Counterpart> {
    let schedule = other.schedule()?;
    let before = schedule.interval_at(interval.start).ok()?;
    let after = schedule.interval_at(before.end).ok()?;
    let limit_ms = record::millis(interval.length().min(before.length()) / 2);
    let planned_ms = record::unix_millis(interval.start);
    let is_near = |theirs: &Interval| record::unix_millis(theirs.start).abs_diff(planned_ms) < limit_ms;
    let same_run = [before, after].into_iter().find(is_near)?;

    let id = RunId::Planned(schedule, same_run.clone());
    if other.may_have_dropped(&same_run) || contents.runs.iter().any(|run| run.was_started() && id.matches(run)) {
        return Some(Counterpart::Started);
    }
    let was_planned = record::unix_millis(same_run.start) >= other.since_ms;
    if was_planned && other.excuse_for(&same_run, &contents.pauses).is_none() {
        return Some(Counterpart::Outstanding);
    }
    None
}
