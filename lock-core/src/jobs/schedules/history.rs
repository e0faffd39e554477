//! [`History`]: the terms and records of a schedule and of all that it replaced, directly or not.
//!
//! Starts, declarations and monitors all ask it which run stands for a planned time, so they agree.

use std::time::SystemTime;

use super::definition::Definition;
use super::term::Term;
use crate::jobs::calendar::{Interval, PlannedTime};
use crate::jobs::records::format::Contents;
use crate::jobs::records::identity::RunId;
use crate::jobs::records::record::{self, RunRecord};
use crate::jobs::records::span::Span;

pub(in crate::jobs) struct History<'a> {
    pub(in crate::jobs) contents: &'a Contents,
    pub(in crate::jobs) definition: &'a Definition,
    /// The oldest first. The last is the definition's own.
    pub(in crate::jobs) terms: Vec<Term>,
    /// The terms of each other schedule of the name.
    others: Vec<Vec<Term>>,
    /// The definition for each spelling in the terms and records, because comparing two schedules is slow.
    spellings: Vec<(&'a str, Option<&'a Definition>)>,
}

impl<'a> History<'a> {
    pub(in crate::jobs) fn of(contents: &'a Contents, definition: &'a Definition) -> History<'a> {
        let terms = definition.terms();
        let mut history = History { contents, definition, terms, others: Vec::new(), spellings: Vec::new() };
        if !history.has_changed() {
            return history;
        }
        let mut texts: Vec<_> = contents.runs.iter().filter_map(|run| run.schedule.as_deref()).collect();
        for other in contents.definitions.iter() {
            texts.extend(other.earlier_terms().iter().map(|term| term.text.as_str()));
            // The terms of a schedule that was replaced are among those of its successor.
            if other.text != definition.text && (other.is_active() || other.lineage.is_some()) {
                history.others.push(other.terms());
            }
        }
        for text in texts {
            if history.spellings.iter().all(|(known, _)| *known != text) {
                history.spellings.push((text, contents.definitions.get(text)));
            }
        }
        history
    }

    pub(in crate::jobs) fn has_changed(&self) -> bool {
        self.terms.len() > 1
    }

    fn definition_of(&self, text: &str) -> Option<&'a Definition> {
        match self.spellings.iter().find(|(known, _)| *known == text) {
            Some((_, definition)) => *definition,
            None => self.contents.definitions.get(text),
        }
    }

    /// False for a term whose schedule is still in use, for example in another zone.
    pub(in crate::jobs) fn is_replaced(&self, term: &Term) -> bool {
        self.definition_of(&term.text).is_some_and(Definition::is_replaced)
    }

    fn is_same_schedule(&self, one: &str, other: &str) -> bool {
        if one == other {
            return true;
        }
        match (self.definition_of(one), self.definition_of(other)) {
            (Some(one), Some(other)) => one.text == other.text,
            _ => false,
        }
    }

    /// The term to which this time of the schedule `text` belongs: the last that had begun, or else the first.
    ///
    /// That includes a run of a replaced schedule by hand, or by a version that ignores replacements. It excludes the
    /// runs of a predecessor that is in use again, beside this schedule.
    fn term_at(&self, text: &str, time: SystemTime) -> Option<&Term> {
        let is_of_schedule = |term: &&Term| self.is_same_schedule(&term.text, text);
        let has_begun = |term: &&Term| term.since_ms <= record::unix_millis(time);
        let Some(term) = self.terms.iter().filter(is_of_schedule).rfind(has_begun) else {
            return self.terms.iter().find(is_of_schedule);
        };
        let mut elsewhere = self.others.iter().flatten().filter(is_of_schedule).filter(has_begun);
        let is_used_again = elsewhere.any(|other| other.since_ms > term.since_ms && other.until_ms > term.until_ms);
        if is_used_again { None } else { Some(term) }
    }

    /// Returns `None` for a record that is no part of this history.
    pub(in crate::jobs) fn term_of(&self, run: &RunRecord) -> Option<&Term> {
        self.term_at(run.schedule.as_deref()?, run.scheduled_time()?)
    }

    /// The records of started runs.
    pub(in crate::jobs) fn runs(&self) -> impl Iterator<Item = &'a RunRecord> {
        self.contents.runs.iter().filter(|run| run.was_started() && self.term_of(run).is_some())
    }

    /// The record of this very time. One of a started run is preferred, and then the latest.
    pub(in crate::jobs) fn record_of(&self, planned: &PlannedTime) -> Option<&'a RunRecord> {
        let id = RunId::Planned(planned.schedule.clone(), planned.interval.clone());
        self.contents.runs.iter().filter(|run| id.matches(run)).max_by_key(|run| run.was_started())
    }

    /// The last run that was started for another schedule or zone, and stands for this time.
    pub(in crate::jobs) fn substitute(&self, planned: &PlannedTime) -> Option<&'a RunRecord> {
        if !self.has_changed() {
            return None;
        }
        self.contents.runs.iter().rfind(|run| self.stands_for(run, planned))
    }

    pub(in crate::jobs) fn has_run(&self, planned: &PlannedTime) -> bool {
        self.record_of(planned).is_some_and(RunRecord::was_started) || self.substitute(planned).is_some()
    }

    fn stands_for(&self, run: &RunRecord, planned: &PlannedTime) -> bool {
        let Some(text) = &run.schedule else { return false };
        let Some(period) = run.planned_period() else { return false };
        if !run.was_started() || !planned.overlaps(&period) {
            return false;
        }
        // Between the zones of one schedule, the wall clock decides which start a run prevents. It must not prevent
        // a second one, but it can make up for a time that has passed.
        if self.is_same_schedule(text, planned.schedule.text())
            && (period.start == planned.time() || run.started() < planned.time())
        {
            return false;
        }
        let Some(term) = self.term_of(run) else { return false };
        let Some(own) = PlannedTime::of_run(run) else { return false };
        own.is_same_run(planned) && !self.has_nearer_sibling(term, &own, planned, planned.time())
    }

    /// True if `term` was split, and another part that is in force `when` plans a time nearer to `old` than `new` is.
    /// Of two equally near times, the earlier wins.
    pub(in crate::jobs) fn has_nearer_sibling(
        &self,
        term: &Term,
        old: &PlannedTime,
        new: &PlannedTime,
        when: SystemTime,
    ) -> bool {
        let rank = |planned: &PlannedTime| (planned.distance(old), planned.time());
        let successors = self.others.iter().filter(|terms| terms.iter().any(|other| other.is(term)));
        for sibling in successors.flatten() {
            if !sibling.contains(when) || self.includes(sibling) {
                continue;
            }
            if let Some(schedule) = sibling.schedule()
                && let Some(theirs) = old.same_run_in(&schedule)
                && rank(&theirs) < rank(new)
            {
                return true;
            }
        }
        false
    }

    /// The other schedules that continue a term of this history.
    pub(in crate::jobs) fn siblings(&self) -> Vec<History<'a>> {
        let mut siblings = Vec::new();
        for other in self.contents.definitions.iter() {
            if other.text != self.definition.text && other.earlier_terms().iter().any(|term| self.includes(term)) {
                siblings.push(History::of(self.contents, other));
            }
        }
        siblings
    }

    pub(in crate::jobs) fn includes(&self, term: &Term) -> bool {
        self.terms.iter().any(|own| own.is(term))
    }

    /// True if a run for this time, on any schedule of the history, may have lost its record.
    pub(in crate::jobs) fn may_have_dropped(&self, interval: &Interval) -> bool {
        let mut definitions = self.contents.definitions.iter();
        definitions.any(|other| other.may_have_dropped(interval) && self.term_at(&other.text, interval.start).is_some())
    }

    /// The paused time that prevented the run of `interval`.
    pub(in crate::jobs) fn excuse_for(&self, term: &Term, interval: &Interval) -> Option<Span> {
        let mut paused = self.contents.pauses.spans();
        if let Some(definition) = self.definition_of(&term.text) {
            paused.extend(&definition.excused);
        }
        Span::due(interval, term.has_planned_times).covered_by(&paused)
    }
}
