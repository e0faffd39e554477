//! Reads the definitions of a text without `schedules`, as versions up to 0.1.2 stored it.
//!
//! Most definitions can be rebuilt from the run records. The others, such as that of a schedule which has never run,
//! come from the text's *backup* if it has one: a record that is no run, with the definitions in its reason.

use super::identity;
use super::record::{RunOutcome, RunRecord};
use super::retention::OLD_FAILURES_KEPT;
use super::span::Span;
use crate::client::jobs::calendar::Schedule;
use crate::client::jobs::schedules::definition::{Declaration, Definition, Definitions, Standing};

const BACKUP_PERIOD: &str = "(schedules)";
const BACKUP_PREFIX: &str = "not a run, but data of a newer version: ";
/// Records are dropped only from a full list, but some may have been cleared since.
const NEARLY_FULL: usize = RunRecord::KEPT * 3 / 4;
/// These can outlast the records that followed them: a schedule's last success, last regular run and current run, the
/// two that decide its health, and each old failure with the run after it.
const OUTLASTING_RECORDS: usize = 5 + 2 * OLD_FAILURES_KEPT;

/// Adds a definition for each schedule that only has records.
pub(in crate::client::jobs) fn define_recorded(definitions: &mut Definitions, runs: &[RunRecord]) {
    // The records of an ended schedule can outlast its definition, and must not make it active again.
    if definitions.may_have_dropped_ended() {
        return;
    }
    let mut seen = Vec::new();
    for run in runs {
        let Some(text) = &run.schedule else { continue };
        if seen.contains(&text) {
            continue;
        }
        seen.push(text);
        if definitions.get(text).is_none()
            && let Some(schedule) = Schedule::of_run(run)
            && let Some(definition) = rebuild(&schedule, runs)
        {
            definitions.get_or_insert(definition);
        }
    }
}

/// The definition that the records of `schedule` imply.
fn rebuild(schedule: &Schedule, runs: &[RunRecord]) -> Option<Definition> {
    let mut others = runs.to_vec();
    let own = identity::take_runs_of(schedule, &mut others);
    // A run by hand does not show how the job is usually started.
    let latest = own.iter().rfind(|run| !run.manual).or(own.last())?;
    let schedule = Schedule::of_run(latest)?;
    let has_planned_times = latest.planned || !schedule.is_period();
    let declaration = Declaration { schedule, has_planned_times, grace: None };
    let since_ms = own.iter().map(active_since_ms).min()?;
    let mut definition = Definition::new(&declaration, Standing::Active, since_ms, latest.started());
    // Otherwise it is dated by its last regular run.
    if latest.manual {
        definition.changed_ms = 0;
    }
    if let Some(span) = possibly_dropped(&own, &others) {
        definition.dropped.add(span, &[], &[]);
    }
    Some(definition)
}

/// The time from which this record proves that its schedule was in use.
fn active_since_ms(run: &RunRecord) -> u64 {
    let planned_ms = run.period_start_ms().unwrap_or(run.started_ms);
    if run.outcome == RunOutcome::Skipped {
        return planned_ms.saturating_add(1);
    }
    let is_backfill = run.attempt == 1 && run.period_end_ms.is_some_and(|end_ms| end_ms <= run.started_ms);
    if is_backfill { run.started_ms } else { planned_ms }
}

/// An upper bound for the times whose records are missing from `own`. Such a text does not say what it has dropped.
fn possibly_dropped(own: &[RunRecord], others: &[RunRecord]) -> Option<Span> {
    let own: Vec<_> = own.iter().filter(|run| run.was_started()).collect();
    let others: Vec<_> = others.iter().filter(|run| run.was_started()).collect();
    if own.len() + others.len() < NEARLY_FULL {
        return None;
    }
    // Only the schedule with the most records loses one.
    let count_like = |run: &RunRecord| others.iter().filter(|other| other.schedule == run.schedule).count();
    if others.iter().any(|run| count_like(run) > 2 * own.len()) {
        return None;
    }
    let until_ms = own.iter().take(OUTLASTING_RECORDS + 1).map(|run| run.started_ms).max()?;
    Some(Span { from_ms: 0, until_ms })
}

/// Removes the backup from `runs`, and returns it.
pub(in crate::client::jobs) fn take_backup(runs: &mut Vec<RunRecord>) -> Option<RunRecord> {
    // A text that was merged from the two stores of a move can have two.
    runs.extract_if(.., |run| run.attempt == 0 && run.period == BACKUP_PERIOD).last()
}

/// Returns the definitions in `backup`, updated with the runs that were recorded after it.
pub(in crate::client::jobs) fn restore(backup: &RunRecord, runs: &[RunRecord]) -> serde_json::Result<Definitions> {
    let mut definitions: Definitions = serde_json::from_str(backup.reason.trim_start_matches(BACKUP_PREFIX))?;
    for definition in definitions.iter_mut() {
        let Some(schedule) = definition.schedule() else { continue };
        let Some(recorded) = rebuild(&schedule, runs) else { continue };
        definition.dropped.merge(&recorded.dropped);
        let has_run_since = recorded.changed_ms > definition.changed_ms;
        if has_run_since {
            definition.zone = recorded.zone;
            if definition.standing == Standing::Retired {
                definition.standing = Standing::Active;
                definition.since_ms = recorded.changed_ms;
                definition.is_successor = false;
                definition.lineage = None;
            }
        }
    }
    Ok(definitions)
}
