//! Finds two schedules that keep taking a job from each other.
//!
//! Each start with another schedule changes the job's. So if a daily and a weekly line share a name, the daily run
//! stands for the weekly one, which never runs and is never missed. Only the terms show this.
//!
//! One return is no proof, because an undo and a trial with a typo also go from one schedule to another and back. A job
//! is *contested* once a start has brought back each of the two, and until either leaves out a planned time.

use std::time::{Duration, SystemTime};

use super::observation::Observation;
use crate::client::jobs::calendar::Schedule;
use crate::client::jobs::records::record;
use crate::client::jobs::schedules::history::History;
use crate::client::jobs::schedules::term::Term;

const MILLISECOND: Duration = Duration::from_millis(1);

/// The latest schedule that contests the job with the current one, or with another earlier one.
pub(super) fn rival(seen: &Observation<'_>, history: &History<'_>) -> Option<Schedule> {
    if !history.has_changed() {
        return None;
    }
    let mut returning = Vec::new();
    // A replaced schedule cannot start again.
    for definition in seen.contents.definitions.iter().filter(|definition| !definition.is_replaced()) {
        let is_own = |term: &&Term| !term.is_retired && history.is_same_schedule(&term.text, &definition.text);
        let terms: Vec<_> = history.terms.iter().rev().filter(is_own).collect();
        if keeps_returning(seen, history, &terms) == Some(true) {
            returning.push(terms[0]);
        }
    }
    if returning.len() < 2 {
        return None;
    }
    returning.into_iter().filter(|term| term.has_ended()).max()?.schedule()
}

/// True if a start has brought back the schedule of these terms, and it has been in force for every planned time since
/// the one before that start. The latest term comes first.
fn keeps_returning(seen: &Observation<'_>, history: &History<'_>, terms: &[&Term]) -> Option<bool> {
    let latest_term = terms.first()?;
    let schedule = latest_term.schedule()?;
    let is_in_force = |time| history.term_at(&latest_term.text, time).is_some_and(|term| term.contains(time));
    let time_before = |time: SystemTime| schedule.interval_at(time - MILLISECOND).ok();

    let latest = schedule.interval_at(seen.now).ok()?;
    let may_still_start = seen.now < latest_term.deadline(&latest, seen.grace);
    let is_in_use = is_in_force(latest.start) || (may_still_start && is_in_force(time_before(latest.start)?.start));
    if !is_in_use {
        return Some(false);
    }
    for term in terms {
        let since = record::from_unix_millis(term.since_ms);
        let previous = time_before(since)?;
        if !is_in_force(previous.start) {
            return Some(false);
        }
        // A start begins its term at a planned time. A declaration or a loop does so only by moving a run.
        if previous.end == since && term.moved_from_ms.is_none() {
            return Some(true);
        }
    }
    Some(false)
}
