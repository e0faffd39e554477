//! Turns the records of calls into measures for each group of callers.
//!
//! Each kind of caller is measured as a separate group, and so are readers and writers. The group `Next` is another
//! process that calls straight after the load. `Later` calls after a minute, when the primitive should be free.
//! `Holder` is the long holder of `Blocked`.
//!
//! | Measure | Meaning |
//! |---|---|
//! | `served` | Calls whose work finished |
//! | `starved` | Workers with under a third of their group's mean number of turns |
//! | `overtaken` | Calls that were served after a later call of the same group and handle |
//! | `passed_waiter` | Calls to a healthy semaphore that arrived clearly after a waiter of their group, and were served before it |
//! | `refused_with_room` | Calls that a healthy semaphore refused, although it had permits for all concurrent calls |
//! | `wait_ms`, `overrun_ms` | The longest time until a grant or an error, and the longest time beyond a limit |
//! | `release_ms`, `duration_ms` | The longest time from the end of the work to the return, and the longest `shutdown` |
//! | `store_calls` | Calls to the store. They may rise in proportion to `served`. |
//! | `busy_in_outage` | Calls that reported a busy lock although the store was down throughout |
//! | `error_KIND`, `failed_after_work` | Errors that no outage explains, and errors after finished work |
//! | `held_at_exit`, `held_at_end` | Leases left in the store after `shutdown`, and at the end of the scenario |
//! | `work_cancelled`, `broke_exclusion`, `hung`, `panics` | Interrupted work, too many holders, calls that never ended, and panics in any task |
//!
//! The tolerances are in `scripts/comparison/judge.py`. Most counts that were zero must stay zero.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use leasehold::ErrorKind;
use tokio::time::Instant;

use super::caller::{Outcome, Record};
use super::scenario::{Caller, Health, Scenario};
use crate::report::Report;

pub(super) fn calls(scenario: Scenario, records: &[Record], outage: Option<&Range<Instant>>, report: &mut Report) {
    let mut groups: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for record in records {
        groups.entry(&record.plan.group).or_default().push(record);
        count_outcome(record, outage, report);
        measure_times(record, report);
        report.trace.push(describe(record, records[0].began));
    }
    if scenario.primitive.is_semaphore() && scenario.is_faultless() {
        count_broken_semaphore_rules(scenario, records, report);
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

fn count_broken_semaphore_rules(scenario: Scenario, records: &[Record], report: &mut Report) {
    // The time that a call may need to get its place in the store, or to give it up.
    let round_trips = if scenario.health == Health::Slow { 30 } else { 3 };
    let transit = round_trips * scenario.pace().round_trip;
    for record in records {
        let group = &record.plan.group;
        let was_refused_with_room = record.outcome == Outcome::Busy && had_room(record, records, transit);
        report.count(group, "refused_with_room", u64::from(was_refused_with_room));
        let passed_waiter = records.iter().any(|earlier| has_passed(record, earlier, transit));
        report.count(group, "passed_waiter", u64::from(passed_waiter));
    }
}

/// True if the semaphore had permits for this call and for all that overlapped with it.
fn had_room(call: &Record, records: &[Record], transit: Duration) -> bool {
    let primitive = call.plan.request.primitive;
    let mut wanted = 0;
    for other in records {
        if other.began <= call.ended && call.began <= other.ended + transit {
            wanted += primitive.units(other.plan.request.is_large);
        }
    }
    wanted <= primitive.capacity()
}

/// True if `call` arrived clearly after a waiter of its group, on any handle, and was served clearly before it.
fn has_passed(call: &Record, waiter: &Record, transit: Duration) -> bool {
    let Some(granted) = call.granted else { return false };
    if waiter.plan.group != call.plan.group || waiter.plan.caller == Caller::Unpolled {
        return false;
    }
    let waited_until = waiter.granted.unwrap_or(waiter.ended);
    waiter.began + transit < call.began && granted + transit < waited_until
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
