//! Turns the records of calls into measures for each group of callers.

use std::collections::BTreeMap;
use std::ops::Range;

use leasehold::ErrorKind;
use tokio::time::Instant;

use super::caller::{Outcome, Record};
use super::scenario::{Caller, Scenario};
use crate::report::Report;

pub(super) fn calls(scenario: Scenario, records: &[Record], outage: Option<&Range<Instant>>, report: &mut Report) {
    let mut groups: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for record in records {
        groups.entry(&record.plan.group).or_default().push(record);
        count_outcome(record, outage, report);
        measure_times(record, report);
        report.trace.push(describe(record, records[0].began));
    }
    for (group, records) in groups {
        report.count(group, "overtaken", overtaken(&records));
        if scenario.load.has_workers() {
            report.count(group, "starved", starved(&records));
        }
    }
}

fn count_outcome(record: &Record, outage: Option<&Range<Instant>>, report: &mut Report) {
    let group = &record.plan.group;
    let is_within_outage = outage.is_some_and(|outage| outage.contains(&record.began) && record.ended < outage.end);
    let meets_outage = outage.is_some_and(|outage| record.began < outage.end && outage.start <= record.ended);
    match record.outcome {
        Outcome::Succeeded => {}
        // The store cannot have said so.
        Outcome::Busy if is_within_outage => report.count(group, "busy_in_outage", 1),
        Outcome::Busy => report.count(group, "busy", 1),
        Outcome::Failed(_) if record.finished.is_some() => report.count(group, "failed_after_work", 1),
        Outcome::Failed(ErrorKind::Unavailable | ErrorKind::TimedOut) if meets_outage => {
            report.count(group, "told_of_outage", 1);
        }
        Outcome::Failed(kind) => report.count(group, &format!("error_{kind:?}"), 1),
        Outcome::Left => report.count(group, "left", 1),
        Outcome::Hung => report.count(group, "hung", 1),
    }
    if record.finished.is_some() {
        report.count(group, "served", 1);
    } else if record.granted.is_some() && record.outcome != Outcome::Left {
        report.count(group, "work_cancelled", 1);
    }
    report.count(group, "broke_exclusion", u64::from(record.broke_exclusion));
}

fn measure_times(record: &Record, report: &mut Report) {
    let group = &record.plan.group;
    if let Some(finished) = record.finished {
        report.time(group, "release", record.ended - finished);
    }
    // This caller's wait is its own doing.
    if record.plan.caller == Caller::Unpolled {
        return;
    }
    let waited = record.granted.unwrap_or(record.ended) - record.began;
    if let Some(limit) = record.plan.request.wait {
        report.time(group, "overrun", waited.saturating_sub(limit));
    }
    report.time(group, "wait", waited);
}

/// Counts the callers that were served after a later caller of the same handle.
fn overtaken(records: &[&Record]) -> u64 {
    let mut earliest_later_grants = BTreeMap::new();
    let mut count = 0;
    for record in records.iter().rev() {
        let Some(granted) = record.granted else { continue };
        let earliest = earliest_later_grants.entry(record.plan.handle).or_insert(granted);
        if *earliest < granted {
            count += 1;
        } else {
            *earliest = granted;
        }
    }
    count
}

/// Counts the workers that had under a third of their group's mean number of turns.
fn starved(records: &[&Record]) -> u64 {
    let mut turns: BTreeMap<usize, usize> = BTreeMap::new();
    for record in records {
        *turns.entry(record.plan.number).or_default() += usize::from(record.finished.is_some());
    }
    let total: usize = turns.values().sum();
    turns.values().filter(|&&own| own * turns.len() * 3 < total).count() as u64
}

fn describe(record: &Record, origin: Instant) -> String {
    let Record { plan, outcome, .. } = record;
    let grant = record.granted.map_or(String::new(), |time| format!("granted after {:?}, ", time - record.began));
    let began = (record.began - origin).as_millis();
    let took = record.ended - record.began;
    format!(
        "{began:>7} ms  {} {} on handle {}: {grant}{outcome:?} after {took:?}",
        plan.group, plan.number, plan.handle
    )
}
