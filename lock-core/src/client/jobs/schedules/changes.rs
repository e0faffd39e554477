//! The edits that begin or end a term. Each is idempotent, because after a lost reply it sees its own result.

use std::cmp::Reverse;
use std::time::SystemTime;

use super::definition::{Declaration, Definition, Definitions, Standing};
use super::history::History;
use super::term::{Lineage, Term};
use crate::client::jobs::calendar::{PlannedTime, Schedule};
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::record;

/// The most by which the times of one write differ, because each edit of a definition raises its `changed_ms`.
const SAME_WRITE_MS: u64 = 10;

/// A change that is made exactly at a planned time applies from the next one, as a new loop does.
pub(in crate::client::jobs) fn after_ms(time: SystemTime) -> u64 {
    record::unix_millis(time).saturating_add(1)
}

/// Stores the settings of a schedule. Unless it is already active in this zone, a term begins at `since_ms`.
pub(in crate::client::jobs) fn activate(
    contents: &mut Contents,
    declaration: &Declaration,
    since_ms: u64,
    now: SystemTime,
) {
    let text = declaration.schedule.text();
    let definitions = &mut contents.definitions;
    let mut ended = None;
    let mut changes_zone = false;
    if let Some(known) = definitions.get(text) {
        changes_zone = known.is_active() && known.has_other_zone(&declaration.schedule, now);
        if changes_zone {
            ended = Some(ended_terms(definitions, known, now));
        } else if !known.is_monitored() {
            // Its problems were retired, or belong to its successor.
            ended = Some(retired(ended_terms(definitions, known, now)));
        }
    }

    let definition = definitions.get_or_insert(Definition::new(declaration, Standing::Active, since_ms, now));
    definition.edit(now, |definition| {
        definition.activate(declaration, since_ms, now);
        if let Some(terms) = ended {
            definition.lineage = Some(Lineage::new(since_ms, terms));
        }
    });
    let awaits_first_run = definition.is_successor && definition.since_ms >= since_ms;
    if changes_zone {
        move_outstanding_run(contents, text, now);
        if awaits_first_run {
            store_first_run(contents, text, now);
        }
    }
}

/// Like [`put_in_force`], for a start or a loop.
pub(in crate::client::jobs) fn activate_on_host(
    contents: &mut Contents,
    declaration: &Declaration,
    since_ms: u64,
    now: SystemTime,
) {
    let text = declaration.schedule.text();
    let known = contents.definitions.get(text).filter(|known| known.is_active());
    let changes_zone = known.is_some_and(|known| known.has_other_zone(&declaration.schedule, now));
    put_in_force(contents, declaration, since_ms, now);
    if let Some(definition) = contents.definitions.get_mut(text) {
        definition.is_editable = true;
    }
    if changes_zone {
        contents.definitions.edit(text, now, |definition| definition.set_undeclared_zone(true));
    }
}

/// Like [`activate`], and makes the schedule continue the history of its [`predecessor`].
pub(super) fn put_in_force(contents: &mut Contents, declaration: &Declaration, since_ms: u64, now: SystemTime) {
    let text = declaration.schedule.text();
    let old = predecessor(&contents.definitions, declaration).cloned();
    activate(contents, declaration, since_ms, now);
    let Some(old) = old else { return };

    let inherited = ended_terms(&contents.definitions, &old, now);
    // If the job has never run here, its outstanding run may have taken place in another store.
    let has_run = History::of(contents, &old).runs().next().is_some();
    // Unlike a replaced schedule, a retired one can start again, so a rollback needs no operator.
    hand_over(&mut contents.definitions, &old, Standing::Retired, inherited, text, now);
    contents.definitions.edit(text, now, |definition| definition.grace_ms = definition.grace_ms.or(old.grace_ms));
    if has_run {
        move_outstanding_run(contents, text, now);
    }
    store_first_run(contents, text, now);
}

/// The schedule whose place `declaration` takes: a name has one schedule, and one period.
///
/// Up to version 0.2.0, a name could get several. They may be separate jobs, so none of them is ended.
pub(in crate::client::jobs) fn predecessor<'a>(
    definitions: &'a Definitions,
    declaration: &Declaration,
) -> Option<&'a Definition> {
    if definitions.get(declaration.schedule.text()).is_some_and(Definition::is_active) {
        return None;
    }
    let active: Vec<_> = definitions.active_of_kind(declaration.has_planned_times).collect();
    if let [old] = active[..] { Some(old) } else { None }
}

/// Like [`activate`], and makes the schedule continue the history of `old`, which is another one.
pub(super) fn replace(contents: &mut Contents, old: &Definition, declaration: &Declaration, now: SystemTime) {
    let text = declaration.schedule.text();
    // Another schedule may have taken the place of `old`. It must end too, or the name would have two.
    if !old.is_active() {
        put_in_force(contents, declaration, after_ms(now), now);
    }
    let definitions = &contents.definitions;
    let known = definitions.get(text).filter(|known| known.is_active());
    let is_repeated = old.is_replaced() && known.is_some_and(|known| continues(definitions, known, old));
    let latest = declaration.schedule.interval_at(now);
    let has_come_due = known.is_some_and(|known| latest.is_ok_and(|latest| known.is_due(&latest)));
    let inherited = ended_terms(definitions, old, now);

    activate(contents, declaration, after_ms(now), now);
    if is_repeated {
        return;
    }
    hand_over(&mut contents.definitions, old, Standing::Replaced, inherited, text, now);
    move_outstanding_run(contents, text, now);
    if !has_come_due {
        store_first_run(contents, text, now);
    }
}

/// Ends `old` with this standing, and gives its terms to the schedule `successor`.
fn hand_over(
    definitions: &mut Definitions,
    old: &Definition,
    standing: Standing,
    terms: Vec<Term>,
    successor: &str,
    now: SystemTime,
) {
    definitions.edit(successor, now, |definition| {
        let since_ms = definition.since_ms;
        definition.lineage.get_or_insert(Lineage::new(since_ms, Vec::new())).add(terms);
    });
    definitions.edit(&old.text, now, |definition| {
        definition.standing = standing;
        definition.lineage = None;
    });
}

/// True if a monitor reports this schedule's problems, as its own or as those of a successor.
pub(super) fn can_retire(definitions: &Definitions, definition: &Definition) -> bool {
    let mut inherited = definitions.iter().filter(|other| other.is_active()).flat_map(Definition::earlier_terms);
    let is_inherited = inherited.any(|term| !term.is_retired && definitions.is_term_of(term, definition));
    definition.is_monitored() || is_inherited
}

/// Ends the problems of a schedule. One that was replaced stays so, and its successors no longer report them.
pub(super) fn retire(definitions: &mut Definitions, seen: &Definition, now: SystemTime) {
    if seen.is_monitored() {
        definitions.edit(&seen.text, now, |definition| definition.standing = Standing::Retired);
        retire_dependents(definitions, now);
        return;
    }
    let before = definitions.clone();
    for successor in definitions.iter_mut().filter(|other| other.is_active()) {
        successor.edit(now, |successor| {
            let Some(lineage) = &mut successor.lineage else { return };
            for term in &mut lineage.terms {
                term.is_retired |= before.is_term_of(term, seen);
            }
        });
    }
}

/// Retires each replaced schedule that no active one continues, so that it can start again.
fn retire_dependents(definitions: &mut Definitions, now: SystemTime) {
    let before = definitions.clone();
    let active: Vec<_> = before.iter().filter(|other| other.is_active()).collect();
    for dependent in before.iter().filter(|other| other.is_replaced()) {
        if !active.iter().any(|other| continues(&before, other, dependent)) {
            definitions.edit(&dependent.text, now, |definition| definition.standing = Standing::Retired);
        }
    }
}

/// Deletes a definition whose records are deleted, and its terms, whose planned times would otherwise look missed.
pub(in crate::client::jobs) fn delete(definitions: &mut Definitions, deleted: &Definition, now: SystemTime) {
    let before = definitions.clone();
    definitions.retain(|other| other.text != deleted.text);
    for definition in definitions.iter_mut() {
        definition.edit(now, |definition| {
            let Some(lineage) = &mut definition.lineage else { return };
            if !lineage.terms.iter().any(|term| before.is_term_of(term, deleted)) {
                return;
            }
            lineage.terms.retain(|term| !before.is_term_of(term, deleted));
            // A time for which a deleted run stood stays skipped.
            lineage.since_ms = lineage.since_ms.max(definition.since_ms);
        });
    }
    if deleted.is_active() {
        retire_dependents(definitions, now);
    }
}

fn continues(definitions: &Definitions, successor: &Definition, old: &Definition) -> bool {
    earlier_terms(definitions, successor).iter().any(|term| definitions.is_term_of(term, old))
}

fn earlier_terms(definitions: &Definitions, definition: &Definition) -> Vec<Term> {
    if definition.lineage.is_some() || !definition.is_successor {
        return definition.earlier_terms().to_vec();
    }
    // A successor without a lineage is from version 0.1.3, and its predecessor's problems have ended. That one was
    // replaced in the write that created the schedule, or last changed it.
    let mut replaced: Vec<_> = definitions.iter().filter(|old| old.is_replaced() && *old != definition).collect();
    replaced.sort_by_key(|old| Reverse(old.changed_ms));
    let mut writes_ms = vec![definition.created_ms, definition.changed_ms];
    let mut terms = Vec::new();
    for old in replaced {
        if !writes_ms.iter().any(|write_ms| write_ms.abs_diff(old.changed_ms) <= SAME_WRITE_MS) {
            continue;
        }
        terms.push(old.term());
        if old.is_successor {
            writes_ms.push(old.created_ms);
        }
    }
    terms.sort();
    retired(terms)
}

/// All terms of a schedule's history, if it ends now or has ended before.
fn ended_terms(definitions: &Definitions, definition: &Definition, now: SystemTime) -> Vec<Term> {
    let mut terms = earlier_terms(definitions, definition);
    if definition.is_active() {
        terms.push(Term { until_ms: after_ms(now), ..definition.term() });
        return terms;
    }
    if definition.lineage.is_none()
        && let Some(kept) = terms_kept_by_successor(definitions, definition)
    {
        return if definition.is_replaced() { kept } else { retired(kept) };
    }
    terms.push(definition.term());
    retired(terms)
}

fn terms_kept_by_successor(definitions: &Definitions, old: &Definition) -> Option<Vec<Term>> {
    let terms = definitions.successors(old).next()?.earlier_terms();
    let last = terms.iter().rposition(|term| definitions.is_term_of(term, old))?;
    Some(terms[..=last].to_vec())
}

fn retired(mut terms: Vec<Term>) -> Vec<Term> {
    for term in &mut terms {
        term.is_retired = true;
    }
    terms
}

/// Makes the latest planned time of a changed schedule due, if its run would otherwise be lost.
fn move_outstanding_run(contents: &mut Contents, text: &str, now: SystemTime) {
    let Some(definition) = contents.definitions.get(text) else { return };
    let Some(schedule) = definition.schedule() else { return };
    let Ok(interval) = schedule.interval_at(now) else { return };
    if definition.is_due(&interval) {
        return;
    }
    let latest = PlannedTime { schedule, interval };
    let Some(original_ms) = outstanding_time_ms(&History::of(contents, definition), &latest, now) else { return };
    contents.definitions.edit(text, now, |definition| {
        if let Some(lineage) = &mut definition.lineage {
            lineage.since_ms = record::unix_millis(latest.time());
            lineage.moved_from_ms = Some(original_ms);
        }
    });
}

/// When an earlier term planned the run of `new`, if that run is still to come or was missed.
fn outstanding_time_ms(history: &History<'_>, new: &PlannedTime, now: SystemTime) -> Option<u64> {
    let has_later_run = history.runs().any(|run| run.scheduled_time() > Some(new.time()));
    if has_later_run || history.has_run(new) {
        return None;
    }
    let mut original_times = Vec::new();
    for term in history.definition.earlier_terms() {
        let Some(old) = term.schedule().and_then(|schedule| new.same_run_in(&schedule)) else { continue };
        let had_begun = term.since_ms <= record::unix_millis(old.time());
        let had_ended = term.until_ms <= record::unix_millis(new.time());
        if !had_begun || had_ended || (term.is_retired && old.time() <= now) {
            continue;
        }
        if history.has_run(&old) || history.may_have_dropped(&old.interval) {
            continue;
        }
        if history.excuse_for(term, &old.interval).is_none() {
            original_times.push(term.original_time_ms(&old.interval));
        }
    }
    original_times.into_iter().min()
}

/// Stores the first planned time that a successor must run. The start rules bar the times before it.
fn store_first_run(contents: &mut Contents, text: &str, now: SystemTime) {
    let Some(definition) = contents.definitions.get(text) else { return };
    let Some(schedule) = definition.schedule() else { return };
    let Some(first) = first_time_from(&schedule, definition.due_from_ms()) else { return };
    let is_skipped = History::of(contents, definition).substitute(&first).is_some();
    let first_run = if is_skipped { first.interval.end } else { first.time() };
    contents.definitions.edit(text, now, |definition| {
        definition.since_ms = record::unix_millis(first_run);
        definition.is_successor = true;
    });
}

fn first_time_from(schedule: &Schedule, since_ms: u64) -> Option<PlannedTime> {
    let time = schedule.next_after(record::from_unix_millis(since_ms.saturating_sub(1))).ok()?;
    Some(PlannedTime::new(schedule, &schedule.interval_at(time).ok()?))
}
