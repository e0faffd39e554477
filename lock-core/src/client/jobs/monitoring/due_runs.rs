//! [`DueRuns`]: gives each planned time of a schedule's history a state, whether or not a host wrote a record for it.
//!
//! A walk goes back through the planned times of each term. It stops after 64, or where records were dropped, but only
//! behind a success or a problem. Otherwise an unknown time counts as missed, as does one whose pause is forgotten.
//!
//! Behind that point, a search finds the latest miss. It jumps over dropped ranges, pauses and allowed skips, so its cost
//! does not depend on the job's age. The search ends where pauses may have been forgotten.

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};

use super::observation::Observation;
use super::status::{DueRun, JobState};
use crate::client::jobs::calendar::{Interval, PlannedTime, Schedule};
use crate::client::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::client::jobs::records::span::Span;
use crate::client::jobs::schedules::history::History;
use crate::client::jobs::schedules::term::Term;
use crate::types::{Error, ErrorExt as _, Result};

const MILLISECOND: Duration = Duration::from_millis(1);
/// A walk lists about 64 planned times. It passes over others only at a change of the schedule or the clock, and a
/// skipped hour has at most 3,600.
const MAX_STEPS: usize = 10_000;

pub(super) struct Judged {
    /// The latest first.
    pub(super) due_runs: Vec<DueRun>,
    /// From this planned time back, only those with a record are listed.
    pub(super) horizon: Option<SystemTime>,
    /// The latest of those earlier times that was missed without a record.
    pub(super) older_miss: Option<DueRun>,
}

/// Returns the planned times that have come due. `runs` are the records of the history.
pub(super) fn of(seen: &Observation<'_>, history: &History<'_>, runs: &[RunRecord]) -> Result<Judged> {
    let mut list =
        DueRuns { seen, history, recorded: Vec::new(), walked: Vec::new(), later_misses: Vec::new(), horizon: None };
    // The success of a time that has not come would hide every miss until then.
    list.recorded = runs.iter().filter(|run| seen.is_past(run)).filter_map(|run| list.of_record(run)).collect();
    if history.definition.is_active() {
        for term in history.terms.iter().rev().filter(|term| !term.is_retired) {
            list.walk(term)?;
        }
    } else if let Some(end_ms) = history.definition.dropped.end_ms() {
        // Otherwise the old failures would make the records look complete.
        list.horizon = Some(record::from_unix_millis(end_ms.saturating_sub(1)));
    }
    let older_miss = list.find_older_miss()?;
    Ok(list.finish(older_miss))
}

struct DueRuns<'a> {
    seen: &'a Observation<'a>,
    history: &'a History<'a>,
    /// What the records show, however old they are.
    recorded: Vec<DueRun>,
    /// The recent planned times, with or without a record.
    walked: Vec<DueRun>,
    /// The misses of the terms that have been walked.
    later_misses: Vec<PlannedTime>,
    /// The time at which a walk has ended early.
    horizon: Option<SystemTime>,
}

/// The rules. `None` means that a time is not listed: it is not due, or is listed as another.
impl DueRuns<'_> {
    fn without_record(&self, term: &Term, planned: &PlannedTime) -> Option<DueRun> {
        if let Some(postponed) = postponed_by_clock_change(term, planned) {
            if self.history.record_of(&postponed).is_some() {
                return None;
            }
            return self.without_record(term, &postponed);
        }
        if self.is_skipped_by_clock_change(term, planned) {
            return None;
        }
        let interval = &planned.interval;
        let deadline = term.deadline(interval, self.seen.grace);
        if self.seen.now < deadline {
            return None;
        }
        // A change applies from its moment on, so it cancels a run that could still have started in time.
        let last_start_ms = record::unix_millis(deadline.min(interval.end));
        if term.until_ms <= last_start_ms.max(term.original_time_ms(interval)) {
            return None;
        }
        // A run that has moved is listed once.
        if self.history.substitute(planned).is_some() || self.later_misses.iter().any(|miss| miss.is_same_run(planned))
        {
            return None;
        }
        if self.history.overlapping_run(term, planned).is_some_and(|run| run.started() <= deadline) {
            return None;
        }
        if self.history.excuse_for(term, interval).is_some() || self.is_allowed_skip(term, planned.time()) {
            return Some(self.planned_in(term, DueRun::unrecorded(interval.id.clone(), JobState::Skipped, deadline)));
        }
        Some(self.planned_in(term, DueRun::unrecorded(interval.id.clone(), JobState::Missed, deadline)))
    }

    /// True for a time that only the stored offset plans: the host's last period before the clock change spans it.
    fn is_skipped_by_clock_change(&self, term: &Term, planned: &PlannedTime) -> bool {
        let time_ms = record::unix_millis(planned.time());
        if time_ms >= term.zone.at_ms {
            return false;
        }
        self.seen.contents.runs.iter().any(|run| {
            let is_of_term = run.schedule.as_ref() == Some(&term.text) && run.time_zone == term.zone.name;
            let began_earlier = run.period_start_ms.is_some_and(|start_ms| start_ms < time_ms);
            is_of_term && began_earlier && run.period_end_ms == Some(term.zone.at_ms)
        })
    }

    fn of_record(&self, run: &RunRecord) -> Option<DueRun> {
        let mut due = self.seen.due_run(run);
        let term = self.term_of(run)?;
        let Some(planned_ms) = run.period_start_ms() else { return Some(self.planned_in(term, due)) };
        // A text of version 0.1.2 can list a run as skipped although it was due.
        if run.outcome == RunOutcome::Skipped && planned_ms >= term.since_ms {
            due.state = JobState::Missed;
        }
        if due.state == JobState::Missed
            && let Some(grace_ms) = term.grace_ms
        {
            if record::unix_millis(self.seen.now) < planned_ms.saturating_add(grace_ms) {
                return None;
            }
            if self.is_allowed_skip(term, record::from_unix_millis(planned_ms)) {
                due.state = JobState::Skipped;
            }
        }
        if self.history.has_changed() && self.is_obsolete(term, run, due.state) {
            return None;
        }
        Some(self.planned_in(term, due))
    }

    fn planned_in(&self, term: &Term, due: DueRun) -> DueRun {
        DueRun { term: Some(term.clone()), is_superseded: self.history.is_superseded(term), ..due }
    }

    fn term_of(&self, run: &RunRecord) -> Option<&Term> {
        let own = self.history.terms.last();
        if self.history.has_changed() { self.history.term_of(run).or(own) } else { own }
    }

    /// True if the record's problem has ended, or another schedule has repeated its run.
    fn is_obsolete(&self, term: &Term, run: &RunRecord, state: JobState) -> bool {
        let Some(planned) = PlannedTime::of_run(run) else { return false };
        if let Some(substitute) = self.history.substitute(&planned) {
            // As during a retry, the earlier outcome stands until there is a new one.
            let is_repeated = substitute.started_ms > run.started_ms && substitute.outcome != RunOutcome::Running;
            if is_repeated || !run.was_started() {
                return true;
            }
        }
        !state.is_healthy() && term.is_retired && run.started_ms < term.until_ms
    }

    /// A job's own grace lets it leave out a run, if a later one that starts within that grace succeeds.
    fn is_allowed_skip(&self, term: &Term, planned: SystemTime) -> bool {
        self.start_that_allows_skip(term, planned).is_some()
    }

    /// The earliest start of such a run.
    fn start_that_allows_skip(&self, term: &Term, planned: SystemTime) -> Option<u64> {
        let deadline_ms = record::unix_millis(planned).saturating_add(term.grace_ms?);
        let allows_skip = |run: &&RunRecord| {
            let is_in_time = run.scheduled_time() > Some(planned) && run.started_ms <= deadline_ms;
            is_in_time && run.has_succeeded() && self.seen.is_past(run) && self.history.term_of(run).is_some()
        };
        self.seen.contents.runs.iter().filter(allows_skip).map(|run| run.started_ms).min()
    }
}

/// A host runs a time in a skipped hour at the end of that hour. A monitor that knows only the zone's offset cannot
/// compute that, but the host has stored the result with the offset.
fn postponed_by_clock_change(term: &Term, planned: &PlannedTime) -> Option<PlannedTime> {
    let on_host = record::from_unix_millis(term.zone.at_ms);
    if on_host <= planned.time() || on_host >= planned.interval.end {
        return None;
    }
    let interval = planned.schedule.postpone(&planned.interval, on_host).ok()?;
    Some(PlannedTime::new(&planned.schedule, &interval))
}

fn damaged(term: &Term) -> Error {
    let text = &term.text;
    Error::unexpected_reply(format!("the records of '{text}' are damaged; delete them with `leasehold clear`"))
}

/// The walk, which limits the work and accounts for dropped records.
impl DueRuns<'_> {
    /// Goes back through the planned times of one term.
    fn walk(&mut self, term: &Term) -> Result<()> {
        let Some(schedule) = term.schedule() else { return Ok(()) };
        let mut misses = Vec::new();
        let mut next = Some(self.last_interval(term, &schedule)?);
        let mut steps = 0;
        while let Some(interval) = next
            && term.contains(interval.start)
        {
            steps += 1;
            if steps > MAX_STEPS {
                return Err(damaged(term));
            }
            let planned = PlannedTime { schedule: schedule.clone(), interval };
            let run = self.history.record_of(&planned);
            if self.may_stop_at(&planned.interval, run) {
                self.horizon = self.horizon.max(Some(planned.time()));
                break;
            }
            next = self.previous_interval(term, &planned)?;
            let due = match run {
                // After a change of zone, one record can match a time of each term.
                Some(run) if term.has_ended() && self.walked.iter().any(|due| due.has_record(run)) => None,
                Some(run) => self.of_record(run),
                None => self.without_record(term, &planned),
            };
            let Some(mut due) = due else { continue };
            due.scheduled_time = Some(planned.time());
            let can_start = !term.has_ended() && self.seen.now < planned.interval.end;
            due.is_waiting = can_start && self.seen.is_waiting(self.history.definition, &due);
            if due.state == JobState::Missed {
                misses.push(planned);
            }
            self.walked.push(due);
        }
        self.later_misses.extend(misses);
        Ok(())
    }

    fn last_interval(&self, term: &Term, schedule: &Schedule) -> Result<Interval> {
        if term.has_planned_times && !term.has_ended() {
            // A run may start a little early.
            return schedule.interval_of_start(self.seen.now);
        }
        let last_moment = record::from_unix_millis(term.until_ms.saturating_sub(1));
        schedule.interval_at(self.seen.now.min(last_moment))
    }

    fn previous_interval(&self, term: &Term, planned: &PlannedTime) -> Result<Option<Interval>> {
        // A long grace or pause can contain any number of planned times, so the walk jumps over it.
        let mut earlier = planned.time() - MILLISECOND;
        if let Some(grace_ms) = term.grace_ms {
            earlier =
                earlier.min(record::from_unix_millis(record::unix_millis(self.seen.now).saturating_sub(grace_ms)));
        }
        if self.is_full()
            && let Some(paused) = self.history.excuse_for(term, &planned.interval)
        {
            earlier = earlier.min(record::from_unix_millis(paused.from_ms));
        }
        let previous = planned.schedule.interval_at(earlier)?;
        // Around a clock change, a period of several hours can map an earlier time to itself.
        Ok(if previous.start < planned.time() { Some(previous) } else { None })
    }

    fn is_full(&self) -> bool {
        self.walked.len() >= RunRecord::KEPT
    }

    /// A walk ends early only behind a success or a problem, so a dropped record never makes a job healthy.
    fn may_stop_at(&self, interval: &Interval, run: Option<&RunRecord>) -> bool {
        let is_unknown = run.is_none() && self.history.may_have_dropped(interval);
        if !is_unknown && !self.is_full() && self.horizon < Some(interval.start) {
            return false;
        }
        let mut known = self.walked.iter().chain(&self.recorded);
        known.any(|due| due.scheduled_time > Some(interval.start) && due.is_conclusive())
    }

    /// Adds the records that the walk has not reached, such as a failure before a long pause.
    fn finish(self, older_miss: Option<DueRun>) -> Judged {
        let mut due_runs = self.walked;
        for older in self.recorded {
            let Some(run) = &older.run else { continue };
            let is_listed = |due: &DueRun| {
                let is_other_schedule = due.run.as_ref().is_some_and(|listed| listed.schedule != run.schedule);
                due.has_record(run) || (due.period == older.period && !is_other_schedule)
            };
            if !due_runs.iter().any(is_listed) {
                due_runs.push(older);
            }
        }
        due_runs.sort_by_key(|due| Reverse(due.scheduled_time));
        Judged { due_runs, horizon: self.horizon, older_miss }
    }
}

/// The search behind the horizon.
///
/// A five-minute job misses the night, and then runs all morning. Its 64 records are all successes, and the walk ends
/// with them. But the dropped ranges show which earlier times have run, so a due time between two of them was missed.
impl DueRuns<'_> {
    fn find_older_miss(&self) -> Result<Option<DueRun>> {
        let Some(horizon) = self.horizon else { return Ok(None) };
        if !self.history.definition.is_active() {
            return Ok(None);
        }
        for term in self.history.terms.iter().rev().filter(|term| !term.is_retired) {
            if let Some(miss) = self.latest_miss_in(term, horizon)? {
                return Ok(Some(miss));
            }
        }
        Ok(None)
    }

    fn latest_miss_in(&self, term: &Term, horizon: SystemTime) -> Result<Option<DueRun>> {
        let Some(schedule) = term.schedule() else { return Ok(None) };
        // Without the definition, nothing shows which of its times have run.
        let Some(definition) = self.seen.contents.definitions.get(&term.text) else { return Ok(None) };
        let first_ms = term.since_ms.max(definition.excuses_known_from_ms());
        let mut before_ms = term.until_ms.min(record::unix_millis(horizon) + 1);
        for _ in 0..MAX_STEPS {
            if before_ms <= first_ms {
                return Ok(None);
            }
            let interval = schedule.interval_at(record::from_unix_millis(before_ms - 1))?;
            let planned = PlannedTime { schedule: schedule.clone(), interval };
            let planned_ms = record::unix_millis(planned.time());
            if planned_ms < first_ms {
                return Ok(None);
            }
            // Around a clock change, a period of several hours can begin after a time that maps to it.
            before_ms = planned_ms.min(before_ms - 1);
            if let Some(from_ms) = self.accounted_from_ms(term, &planned) {
                before_ms = before_ms.min(from_ms);
                continue;
            }
            if let Some(due) = self.without_record(term, &planned)
                && due.state == JobState::Missed
            {
                return Ok(Some(DueRun { scheduled_time: Some(planned.time()), ..due }));
            }
        }
        Err(damaged(term))
    }

    /// If this time has a record, or is known to need none, returns the start of the stretch for which that holds.
    fn accounted_from_ms(&self, term: &Term, planned: &PlannedTime) -> Option<u64> {
        let planned_ms = record::unix_millis(planned.time());
        if let Some(range) = self.history.dropped_range(&planned.interval) {
            return Some(range.from_ms);
        }
        if self.history.record_of(planned).is_some() {
            return Some(planned_ms);
        }
        if let Some(paused) = self.history.excuse_for(term, &planned.interval) {
            return Some(paused.from_ms);
        }
        let grace_ms = term.grace_ms?;
        let now_ms = record::unix_millis(self.seen.now);
        let grace = Span { from_ms: planned_ms, until_ms: planned_ms.saturating_add(grace_ms) };
        // The run that allowed this skip may have lost its record. It is taken to have started on time.
        let mut definitions = self.seen.contents.definitions.iter();
        let dropped = definitions.find_map(|other| self.history.dropped_in(other, grace));
        let start_ms = self.start_that_allows_skip(term, planned.time()).or(dropped.map(|range| range.from_ms + 1));
        let is_in_grace = grace.contains(now_ms);
        let excused_at_ms = if is_in_grace { now_ms + 1 } else { start_ms? };
        Some(excused_at_ms.saturating_sub(grace_ms))
    }
}
