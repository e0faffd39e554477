//! Definitions beside versions up to 0.1.2, which write none, and drop them when they rewrite a text.
//!
//! Most definitions can be rebuilt from the run records. The others, such as that of a schedule which has never run,
//! are also stored in a backup: a record of no period, which those versions keep.

use super::identity;
use super::record::{self, RunOutcome, RunRecord};
use super::retention::OLD_FAILURES_KEPT;
use super::span::Span;
use crate::jobs::calendar::Schedule;
use crate::jobs::schedules::definition::{Declaration, Definition, Definitions, Standing};

/// Older versions show the backup's period and reason in their list of runs.
const BACKUP_PERIOD: &str = "(schedules)";
const BACKUP_PREFIX: &str = "not a run, but data of a newer version: ";
/// Records are dropped only from a full list, but some may have been cleared since.
const NEARLY_FULL: usize = RunRecord::KEPT * 3 / 4;
/// These can outlast the records that followed them: a schedule's last success, last regular run and current run, the
/// two that decide its health, and each old failure with the run after it.
const OUTLASTING_RECORDS: usize = 5 + 2 * OLD_FAILURES_KEPT;

/// Adds a definition for each schedule that only has records.
pub(in crate::jobs) fn define_recorded(definitions: &mut Definitions, runs: &[RunRecord]) {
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
        definition.dropped.add(span, &[]);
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

/// An upper bound for what an older version has dropped of the records `own`.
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

/// Returns the backup of the definitions that `runs` do not imply, if there are any.
pub(in crate::jobs) fn backup(definitions: &Definitions, runs: &[&RunRecord]) -> Option<RunRecord> {
    let mut saved = definitions.clone();
    saved.retain(|definition| needs_backup(definition, runs));
    let created_ms = saved.iter().map(|definition| definition.created_ms).max()?;
    for definition in saved.iter_mut() {
        // Losing these hides no miss, and they can be long.
        definition.excused.clear();
        definition.dropped.close_gaps();
    }
    let mut backup = RunRecord::without_host(RunOutcome::Succeeded, created_ms);
    backup.period = BACKUP_PERIOD.to_owned();
    backup.reason = format!("{BACKUP_PREFIX}{}", serde_json::to_string(&saved).ok()?);
    // An older monitor ignores this record if a schedule has run since its period. Otherwise it reports a miss after
    // a second period of the same length. So a period from 1970 to half the deadline gives it the right answer.
    let deadline_ms = saved.iter().filter_map(first_deadline_ms).min().unwrap_or(0);
    backup.period_start_ms = Some(0);
    backup.period_end_ms = Some(deadline_ms / 2);
    Some(backup)
}

fn needs_backup(definition: &Definition, runs: &[&RunRecord]) -> bool {
    match definition.standing {
        Standing::ByHand => false,
        Standing::Retired | Standing::Replaced => true,
        Standing::Active => {
            let mut own = runs.iter().filter(|run| run.schedule.as_ref() == Some(&definition.text));
            let shows_open_misses = own.any(|run| {
                if run.manual {
                    // This run created the definition.
                    return run.started_ms <= definition.created_ms;
                }
                run.has_succeeded() || active_since_ms(run) <= definition.since_ms
            });
            let has_predecessor = definition.earlier_terms().iter().any(|term| term.text != definition.text);
            definition.grace_ms.is_some() || definition.is_successor || has_predecessor || !shows_open_misses
        }
    }
}

fn first_deadline_ms(definition: &Definition) -> Option<u64> {
    if !definition.is_active() {
        return None;
    }
    let schedule = definition.schedule()?;
    let planned = schedule.next_after(record::from_unix_millis(definition.since_ms.saturating_sub(1))).ok()?;
    let interval = schedule.interval_at(planned).ok()?;
    Some(record::unix_millis(definition.term().deadline(&interval, None)))
}

/// Removes the backup from `runs`, and returns it.
pub(in crate::jobs) fn take_backup(runs: &mut Vec<RunRecord>) -> Option<RunRecord> {
    // An older version that merges the two stores of a move can keep two.
    runs.extract_if(.., |run| run.attempt == 0 && run.period == BACKUP_PERIOD).last()
}

/// Returns the definitions in `backup`, updated with the runs that an older version has recorded since.
pub(in crate::jobs) fn restore(backup: &RunRecord, runs: &[RunRecord]) -> serde_json::Result<Definitions> {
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
