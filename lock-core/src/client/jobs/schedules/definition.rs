//! [`Definition`]: the stored facts about one schedule of a job.
//!
//! | standing | monitored | a regular start or a new loop | reached by |
//! |---|---|---|---|
//! | `Active` | from the start of its term | runs | a declaration, a loop, a regular start, or a run by hand of an unknown schedule while none is active |
//! | `ByHand` | only its records | makes it active | a run by hand of an unknown schedule, beside an active one |
//! | `Retired` | no | makes it active | an operator, or another schedule that takes its place |
//! | `Replaced` | by its successor | is skipped | the declaration of its successor |
//!
//! A name has one definition per schedule, however that is spelled. One schedule and one period can be active, unless
//! version 0.2.0 or earlier has stored more. A schedule is `Replaced` only while another is active, so a job whose
//! starts are all skipped is still monitored.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::term::{Lineage, Term};
use crate::client::jobs::calendar::{Interval, Schedule, StoredZone};
use crate::client::jobs::records::dropped::Dropped;
use crate::client::jobs::records::record;
use crate::client::jobs::records::span::Span;
use crate::types::duration_text::saturating_millis;

/// These limits keep the definitions well below the size limit of the text.
pub(super) const MAX_DEFINITIONS: usize = 24;
const EXCUSES_KEPT: usize = 16;
const TERMS_KEPT: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::client::jobs) enum Standing {
    ByHand,
    Retired,
    Replaced,
    Active,
}

/// A schedule as one process has configured it.
#[derive(Clone)]
pub(in crate::client::jobs) struct Declaration {
    pub(in crate::client::jobs) schedule: Schedule,
    /// False for a job per period, which may start at any time in it.
    pub(in crate::client::jobs) has_planned_times: bool,
    pub(in crate::client::jobs) grace: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::client::jobs) struct Definition {
    /// When a setting or the standing last changed. It always rises, and comes first so that it orders two versions.
    pub(in crate::client::jobs) changed_ms: u64,
    /// When it was created. With the text, this identifies it during a move.
    pub(in crate::client::jobs) created_ms: u64,
    pub(in crate::client::jobs) text: String,
    pub(in crate::client::jobs) zone: StoredZone,
    pub(in crate::client::jobs) standing: Standing,
    pub(in crate::client::jobs) has_planned_times: bool,
    /// The planned times from this one on are due, unless `lineage` says otherwise.
    pub(in crate::client::jobs) since_ms: u64,
    /// True if the times before `since_ms` belong to the schedule that this one replaced.
    pub(in crate::client::jobs) is_successor: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) grace_ms: Option<u64>,
    /// Includes every planned time whose run has lost its record.
    #[serde(default, skip_serializing_if = "Dropped::is_empty")]
    pub(in crate::client::jobs) dropped: Dropped,
    /// Paused times that the job's pauses do not show: those of starts that were turned away, and forgotten pauses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::client::jobs) excused: Vec<Span>,
    /// A start is waiting for a lock. It extends this time while it waits, but never beyond its period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) waiting_until_ms: Option<u64>,
    /// A replaced schedule has none, because its successors keep its terms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::client::jobs) lineage: Option<Lineage>,
    /// True once a regular start or a loop has stored it. Only 0.2.0 reads this, and needs it to recognize an edit.
    #[serde(default, skip_serializing_if = "record::is_false")]
    pub(super) is_editable: bool,
}

impl Definition {
    pub(in crate::client::jobs) fn new(
        declaration: &Declaration,
        standing: Standing,
        since_ms: u64,
        now: SystemTime,
    ) -> Definition {
        Definition {
            changed_ms: record::unix_millis(now),
            created_ms: record::unix_millis(now),
            text: declaration.schedule.to_string(),
            zone: declaration.schedule.stored_zone(now),
            standing,
            has_planned_times: declaration.has_planned_times,
            since_ms,
            is_successor: false,
            grace_ms: declaration.grace.map(saturating_millis),
            dropped: Dropped::default(),
            excused: Vec::new(),
            waiting_until_ms: None,
            lineage: None,
            is_editable: false,
        }
    }

    /// Returns `None` if the text is damaged.
    pub(in crate::client::jobs) fn schedule(&self) -> Option<Schedule> {
        let schedule: Schedule = self.text.parse().ok()?;
        Some(schedule.in_stored_zone(&self.zone))
    }

    pub(in crate::client::jobs) fn is_active(&self) -> bool {
        self.standing == Standing::Active
    }

    pub(in crate::client::jobs) fn is_monitored(&self) -> bool {
        matches!(self.standing, Standing::Active | Standing::ByHand)
    }

    pub(in crate::client::jobs) fn is_replaced(&self) -> bool {
        self.standing == Standing::Replaced
    }

    pub(in crate::client::jobs) fn due_from_ms(&self) -> u64 {
        self.lineage.as_ref().map_or(self.since_ms, |lineage| lineage.since_ms)
    }

    pub(in crate::client::jobs) fn is_due(&self, interval: &Interval) -> bool {
        self.is_active() && record::unix_millis(interval.start) >= self.due_from_ms()
    }

    pub(in crate::client::jobs) fn belongs_to_predecessor(&self, time_ms: u64) -> bool {
        self.is_successor && time_ms < self.since_ms
    }

    /// The current term, or the last one.
    pub(in crate::client::jobs) fn term(&self) -> Term {
        Term {
            until_ms: if self.is_active() { Term::OPEN_END } else { self.changed_ms.saturating_add(1) },
            since_ms: self.due_from_ms(),
            text: self.text.clone(),
            zone: self.zone.clone(),
            has_planned_times: self.has_planned_times,
            grace_ms: self.grace_ms,
            moved_from_ms: self.lineage.as_ref().and_then(|lineage| lineage.moved_from_ms),
            has_undeclared_zone: self.lineage.as_ref().is_some_and(|lineage| lineage.has_undeclared_zone),
            is_retired: false,
        }
    }

    pub(in crate::client::jobs) fn earlier_terms(&self) -> &[Term] {
        self.lineage.as_ref().map_or(&[], |lineage| &lineage.terms)
    }

    /// The oldest first.
    pub(super) fn terms(&self) -> Vec<Term> {
        let mut terms = self.earlier_terms().to_vec();
        terms.push(self.term());
        terms
    }

    pub(super) fn set_undeclared_zone(&mut self, is_undeclared: bool) {
        if let Some(lineage) = &mut self.lineage {
            lineage.has_undeclared_zone = is_undeclared;
        }
    }

    /// True if the zone of `schedule` moves the current period. Another name for the same times does not.
    pub(super) fn has_other_zone(&self, schedule: &Schedule, now: SystemTime) -> bool {
        let stored = schedule.clone().in_stored_zone(&self.zone);
        let declared = schedule.clone().in_stored_zone(&schedule.stored_zone(now));
        stored.period_of_start(now).ok() != declared.period_of_start(now).ok()
    }

    /// The dropped range that may include the run of `interval`.
    ///
    /// `interval` may be of a successor or another zone, which plans the same run up to half a period earlier.
    pub(super) fn dropped_range(&self, interval: &Interval) -> Option<Span> {
        let from_ms = record::unix_millis(interval.start);
        let first_half = Span { from_ms, until_ms: from_ms + saturating_millis(interval.length() / 2) };
        self.dropped.range_in(first_half)
    }

    /// The time before which a pause may have been forgotten.
    pub(in crate::client::jobs) fn excuses_known_from_ms(&self) -> u64 {
        if self.excused.len() < EXCUSES_KEPT { 0 } else { self.excused[0].from_ms }
    }

    pub(in crate::client::jobs) fn add_excuse(&mut self, paused: Span) {
        paused.join_into(&mut self.excused);
        let excess = self.excused.len().saturating_sub(EXCUSES_KEPT);
        self.excused.drain(..excess);
    }

    /// Keeps a pause that the job forgets, if it had a planned time or continues an excused span.
    fn keep_excuse(&mut self, mut paused: Span) {
        let Some(schedule) = self.schedule() else { return };
        let has_planned_time = |span: Span| {
            let before = record::from_unix_millis(span.from_ms.saturating_sub(1));
            schedule.next_after(before).is_ok_and(|planned| span.contains(record::unix_millis(planned)))
        };
        // A pause that was renewed a little late continues the one before, if no run was due in between.
        if self.has_planned_times
            && let Some(earlier) = self.excused.iter().rfind(|earlier| earlier.until_ms <= paused.from_ms)
            && !has_planned_time(Span { from_ms: earlier.until_ms, until_ms: paused.from_ms })
        {
            paused.from_ms = earlier.until_ms;
        }
        if has_planned_time(paused) || self.excused.iter().any(|excused| excused.touches(paused)) {
            self.add_excuse(paused);
        }
    }

    /// Changes settings or the standing. A change without effect leaves the text as it is, and so needs no write.
    pub(in crate::client::jobs) fn edit(&mut self, now: SystemTime, change: impl FnOnce(&mut Definition)) {
        let before = self.clone();
        change(self);
        if *self != before {
            self.changed_ms = record::unix_millis(now).max(before.changed_ms.saturating_add(1));
        }
    }

    pub(super) fn activate(&mut self, declaration: &Declaration, since_ms: u64, now: SystemTime) {
        if !self.is_active() {
            self.standing = Standing::Active;
            self.since_ms = since_ms;
            self.is_successor = false;
        } else if !self.belongs_to_predecessor(since_ms) {
            // Moving it forward would hide a miss. Moving it back corrects a declaration by a fast clock.
            self.since_ms = self.since_ms.min(since_ms);
            if let Some(lineage) = &mut self.lineage {
                lineage.since_ms = lineage.since_ms.min(since_ms);
            }
        }
        self.text = declaration.schedule.to_string();
        self.has_planned_times = declaration.has_planned_times;
        let zone = declaration.schedule.stored_zone(now);
        if zone.name != self.zone.name || zone.offset_s != self.zone.offset_s {
            self.zone = zone;
        }
        // A cron line need not repeat the grace that its deployment has declared.
        if let Some(grace) = declaration.grace {
            self.grace_ms = Some(saturating_millis(grace));
        }
    }

    /// Takes the settings of the later version, and what either knows about past runs.
    fn merge(&mut self, mut other: Definition) {
        if other > *self {
            std::mem::swap(self, &mut other);
        }
        let were_declared_separately = self.created_ms != other.created_ms;
        if were_declared_separately && other.is_active() && !self.is_successor {
            self.since_ms = self.since_ms.min(other.since_ms);
            if self.standing == Standing::ByHand {
                self.standing = Standing::Active;
            }
        }
        self.dropped.merge(&other.dropped);
        for paused in other.excused {
            self.add_excuse(paused);
        }
        self.waiting_until_ms = self.waiting_until_ms.max(other.waiting_until_ms);
    }
}

/// The definitions of one name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Definitions(Vec<Definition>);

impl Definitions {
    /// Combines the definitions of the two stores of a move.
    pub(in crate::client::jobs) fn merge(mut merged: Definitions, other: Definitions) -> Definitions {
        for definition in other.0 {
            match merged.position(&definition.text) {
                Some(at) => merged.0[at].merge(definition),
                None => merged.0.push(definition),
            }
        }
        merged.normalize();
        merged
    }

    pub(in crate::client::jobs) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if the limit may have removed a schedule that had ended. Those go before any active one.
    pub(in crate::client::jobs) fn may_have_dropped_ended(&self) -> bool {
        self.0.len() >= MAX_DEFINITIONS && !self.iter().all(Definition::is_active)
    }

    /// True if a schedule has two definitions, which only damage can cause.
    pub(in crate::client::jobs) fn has_duplicates(&self) -> bool {
        self.iter().enumerate().any(|(at, one)| self.0[..at].iter().any(|other| other.text == one.text))
    }

    pub(in crate::client::jobs) fn iter(&self) -> impl Iterator<Item = &Definition> {
        self.0.iter()
    }

    pub(in crate::client::jobs) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Definition> {
        self.0.iter_mut()
    }

    pub(in crate::client::jobs) fn retain(&mut self, keep: impl FnMut(&Definition) -> bool) {
        self.0.retain(keep);
    }

    /// The definition of the schedule with this text, in any spelling.
    pub(in crate::client::jobs) fn get(&self, text: &str) -> Option<&Definition> {
        self.position(text).map(|at| &self.0[at])
    }

    pub(in crate::client::jobs) fn get_mut(&mut self, text: &str) -> Option<&mut Definition> {
        self.position(text).map(|at| &mut self.0[at])
    }

    fn position(&self, text: &str) -> Option<usize> {
        // Comparing planned times is slow, and seldom needed.
        if let Some(at) = self.0.iter().position(|definition| definition.text == text) {
            return Some(at);
        }
        let schedule: Schedule = text.parse().ok()?;
        self.0.iter().position(|definition| definition.schedule().is_some_and(|own| own.has_same_times(&schedule)))
    }

    /// Adds `definition`, unless its schedule has one.
    pub(in crate::client::jobs) fn get_or_insert(&mut self, definition: Definition) -> &mut Definition {
        let at = self.position(&definition.text).unwrap_or(self.0.len());
        if at == self.0.len() {
            self.0.push(definition);
        }
        &mut self.0[at]
    }

    /// As [`Definition::edit`], if the schedule has a definition.
    pub(super) fn edit(&mut self, text: &str, now: SystemTime, change: impl FnOnce(&mut Definition)) {
        if let Some(definition) = self.get_mut(text) {
            definition.edit(now, change);
        }
    }

    /// The active schedules with planned times, or the active periods.
    pub(in crate::client::jobs) fn active_of_kind(&self, has_planned_times: bool) -> impl Iterator<Item = &Definition> {
        self.iter()
            .filter(move |definition| definition.is_active() && definition.has_planned_times == has_planned_times)
    }

    pub(in crate::client::jobs) fn is_replaced(&self, schedule: &Schedule) -> bool {
        self.get(schedule.text()).is_some_and(Definition::is_replaced)
    }

    pub(super) fn is_term_of(&self, term: &Term, definition: &Definition) -> bool {
        self.get(&term.text).is_some_and(|own| own.text == definition.text)
    }

    /// The schedules that have replaced `old`, directly or not.
    pub(in crate::client::jobs) fn successors(&self, old: &Definition) -> impl Iterator<Item = &Definition> {
        let others = self.iter().filter(|other| other.text != old.text);
        others.filter(|other| other.earlier_terms().iter().any(|term| self.is_term_of(term, old)))
    }

    /// The schedule under which monitors report the runs of `definition`: itself, or one that continues it.
    pub(in crate::client::jobs) fn monitored_as<'a>(&'a self, definition: &'a Definition) -> Option<&'a Definition> {
        if definition.is_monitored() {
            return Some(definition);
        }
        self.successors(definition).find(|successor| successor.is_active())
    }

    /// Keeps a pause that the job forgets, for each schedule that needs it.
    pub(in crate::client::jobs) fn keep_excuse(&mut self, paused: Span) {
        for definition in &mut self.0 {
            definition.keep_excuse(paused);
        }
    }

    /// Applies the limits, and sorts the definitions so that both stores of a move have the same order.
    pub(in crate::client::jobs) fn normalize(&mut self) {
        self.0.sort_by_key(|definition| (definition.is_active(), definition.changed_ms));
        let excess = self.0.len().saturating_sub(MAX_DEFINITIONS);
        self.0.drain(..excess);
        self.0.sort_by(|one, other| one.text.cmp(&other.text));
        debug_assert!(!self.has_duplicates(), "a schedule has two definitions");

        let terms: usize = self.iter().map(|definition| definition.earlier_terms().len()).sum();
        for _ in TERMS_KEPT..terms {
            let lineages = self.iter_mut().filter_map(|definition| definition.lineage.as_mut());
            if let Some(longest) = lineages.max_by_key(|lineage| lineage.terms.len()) {
                longest.terms.remove(0);
            }
        }
    }
}
