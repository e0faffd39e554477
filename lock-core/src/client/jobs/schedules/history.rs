//! [`History`]: the terms and records of a schedule and of all that it replaced, directly or not.
//!
//! When a daily job moves to another time, that day's run must neither happen twice nor count as missed.
//! But its record names the old schedule. Starts, declarations and monitors all ask the history which run stands for a
//! planned time, so they agree.
//!
//! # Terms
//!
//! | word | meaning |
//! |---|---|
//! | **definition** | the stored facts about one schedule; a job also keeps those of its earlier schedules |
//! | **spelling** | one text for a schedule: `@daily` and `0 0 * * *` have the same definition |
//! | **term** | the time for which one schedule was in force in one zone |
//! | **successor** | a schedule that replaced another, its *predecessor*, and keeps a copy of that one's terms |
//! | **same run** | two planned times of different schedules, each of which is the other's nearest ([`PlannedTime`]) |
//! | **substitute** | a run of another schedule or zone in the history that *stands for* a planned time, which then counts as run |
//!
//! A run is a substitute if it was started, belongs to a term of this history, and is the same run as the planned time.
//! The run's outcome does not matter. After a change of zone, a run of the same schedule stands only for a time that had
//! passed when it started.
//!
//! # Example
//!
//! A job runs daily at 09:00, and has done so on Monday.
//!
//! 1. **A change.** On Monday at 10:30, a deployment declares 11:00 as its schedule. Its history has two terms:
//!    09:00 until Monday 10:30, and 11:00 from then on. Monday's 11:00 has no record, but is the same run as Monday's
//!    09:00. That run is its substitute, so a start at 11:00 is skipped, and monitors report no miss. Tuesday's 11:00
//!    is nearest to Tuesday's 09:00, which never ran, so it runs.
//! 2. **An undo.** On Wednesday, a start at 09:00 begins a third term. Thursday's 11:00 is then no longer due.

use std::time::SystemTime;

use super::definition::Definition;
use super::term::Term;
use crate::client::jobs::calendar::{Interval, PlannedTime};
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::identity::{self, RunId};
use crate::client::jobs::records::record::{self, RunRecord};
use crate::client::jobs::records::span::Span;

pub(in crate::client::jobs) struct History<'a> {
    pub(in crate::client::jobs) contents: &'a Contents,
    pub(in crate::client::jobs) definition: &'a Definition,
    /// The oldest first. The last is the definition's own.
    pub(in crate::client::jobs) terms: Vec<Term>,
    /// The terms of each other schedule of the name.
    others: Vec<Vec<Term>>,
    /// The definition for each spelling in the terms and records, because comparing two schedules is slow.
    spellings: Vec<(&'a str, Option<&'a Definition>)>,
}

impl<'a> History<'a> {
    pub(in crate::client::jobs) fn of(contents: &'a Contents, definition: &'a Definition) -> History<'a> {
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

    pub(in crate::client::jobs) fn has_changed(&self) -> bool {
        self.terms.len() > 1
    }

    fn definition_of(&self, text: &str) -> Option<&'a Definition> {
        match self.spellings.iter().find(|(known, _)| *known == text) {
            Some((_, definition)) => *definition,
            None => self.contents.definitions.get(text),
        }
    }

    /// False for a term whose schedule is still in use, for example in another zone.
    pub(in crate::client::jobs) fn is_superseded(&self, term: &Term) -> bool {
        self.definition_of(&term.text).is_some_and(|definition| !definition.is_monitored())
    }

    pub(in crate::client::jobs) fn is_same_schedule(&self, one: &str, other: &str) -> bool {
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
    /// That includes a run of a replaced schedule that is on record after its end, such as one by hand. It excludes the
    /// runs of a predecessor that is in use again, beside this schedule.
    pub(in crate::client::jobs) fn term_at(&self, text: &str, time: SystemTime) -> Option<&Term> {
        let is_of_schedule = |term: &&Term| self.is_same_schedule(&term.text, text);
        let has_begun = |term: &&Term| term.since_ms <= record::unix_millis(time);
        let Some(term) = self.terms.iter().filter(is_of_schedule).rfind(has_begun) else {
            return self.terms.iter().find(is_of_schedule);
        };
        // If a later term of that schedule has begun outside this history, the time belongs there. Otherwise, on a name
        // with several active schedules, the runs of one would count as runs of another, and could hide its failures.
        let mut elsewhere = self.others.iter().flatten().filter(is_of_schedule).filter(has_begun);
        let is_used_again = elsewhere.any(|other| other.since_ms > term.since_ms && other.until_ms > term.until_ms);
        if is_used_again { None } else { Some(term) }
    }

    /// Returns `None` for a record that is no part of this history.
    pub(in crate::client::jobs) fn term_of(&self, run: &RunRecord) -> Option<&Term> {
        self.term_at(run.schedule.as_deref()?, run.scheduled_time()?)
    }

    /// The records of started runs.
    pub(in crate::client::jobs) fn runs(&self) -> impl Iterator<Item = &'a RunRecord> {
        self.contents.runs.iter().filter(|run| run.was_started() && self.term_of(run).is_some())
    }

    /// The record of this time, or of the same date and time of day in another zone. One of a started run is preferred,
    /// and then the latest.
    pub(in crate::client::jobs) fn record_of(&self, planned: &PlannedTime) -> Option<&'a RunRecord> {
        let id = RunId::Planned(planned.schedule.clone(), planned.interval.clone());
        self.contents.runs.iter().filter(|run| id.matches(run)).max_by_key(|run| run.was_started())
    }

    /// The last run that was started for another schedule or zone, and stands for this time.
    pub(in crate::client::jobs) fn substitute(&self, planned: &PlannedTime) -> Option<&'a RunRecord> {
        if !self.has_changed() {
            return None;
        }
        self.contents.runs.iter().rfind(|run| self.stands_for(run, planned))
    }

    pub(in crate::client::jobs) fn has_run(&self, planned: &PlannedTime) -> bool {
        self.record_of(planned).is_some_and(RunRecord::was_started) || self.substitute(planned).is_some()
    }

    /// The first run that a host in another zone has started for a period that overlaps this one of `term`.
    ///
    /// Suppose that hosts in UTC and Los Angeles start a job every six hours. The run of 00:00 UTC covers the other
    /// host's start two hours later. But after an operator has declared a zone, its times are due whatever ran before.
    pub(in crate::client::jobs) fn overlapping_run(&self, term: &Term, planned: &PlannedTime) -> Option<&'a RunRecord> {
        let is_declared = self.has_changed() && !term.has_undeclared_zone;
        self.contents.runs.iter().find(|run| {
            let is_earlier = run.started_ms < term.since_ms && run.period_start_ms < Some(term.since_ms);
            let is_before_change = is_declared && is_earlier;
            run.was_started() && !is_before_change && identity::overlaps_in_other_zone(run, planned)
        })
    }

    /// True if `run` is a substitute for `planned`.
    fn stands_for(&self, run: &RunRecord, planned: &PlannedTime) -> bool {
        let Some(text) = &run.schedule else { return false };
        let Some(period) = run.planned_period() else { return false };
        if !run.was_started() || !planned.overlaps(&period) {
            return false;
        }
        // After a change of zone, `record_of` already matches a run to the same date and time of day in the new zone.
        // It must not prevent a second start as well. For example, Monday's 09:00 in Los Angeles counts as Monday's in
        // Auckland, so Tuesday's must run there, although it is only a few hours later. A run can still make up for a
        // time that had passed when it started.
        if self.is_same_schedule(text, planned.schedule.text())
            && (period.start == planned.time() || run.started() < planned.time())
        {
            return false;
        }
        self.term_of(run).is_some() && PlannedTime::of_run(run).is_some_and(|own| own.is_same_run(planned))
    }

    /// True if a run for this time, on any schedule of the history, may have lost its record.
    pub(in crate::client::jobs) fn may_have_dropped(&self, interval: &Interval) -> bool {
        self.dropped_range(interval).is_some()
    }

    /// The range of dropped records that may include that run.
    pub(in crate::client::jobs) fn dropped_range(&self, interval: &Interval) -> Option<Span> {
        for other in self.contents.definitions.iter() {
            if let Some(range) = other.dropped_range(interval)
                && self.term_at(&other.text, interval.start).is_some()
            {
                return Some(range);
            }
        }
        None
    }

    /// The first dropped range of `definition` in this span, if that schedule belongs to the history then.
    pub(in crate::client::jobs) fn dropped_in(&self, definition: &Definition, span: Span) -> Option<Span> {
        let range = definition.dropped.range_in(span)?;
        self.term_at(&definition.text, record::from_unix_millis(range.from_ms))?;
        Some(range)
    }

    /// The paused time that prevented the run of `interval`.
    pub(in crate::client::jobs) fn excuse_for(&self, term: &Term, interval: &Interval) -> Option<Span> {
        let mut paused = self.contents.pauses.spans();
        if let Some(definition) = self.definition_of(&term.text) {
            paused.extend(&definition.excused);
        }
        Span::due(interval, term.has_planned_times).covered_by(&paused)
    }
}
