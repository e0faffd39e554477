//! [`Rules`]: decides from a job's records whether one start may run its period. Nothing here reads a clock or a store.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use crate::client::jobs::calendar::{Interval, PlannedTime};
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::identity::RunId;
use crate::client::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::client::jobs::records::span::Span;
use crate::client::jobs::schedules::changes;
use crate::client::jobs::schedules::definition::{Declaration, Definition, Definitions, Standing};
use crate::client::jobs::schedules::history::History;

/// The limits on further attempts in one period.
#[derive(Clone, Copy)]
pub(in crate::client::jobs) struct Retries {
    pub(in crate::client::jobs) attempts: u32,
    pub(in crate::client::jobs) delay: Duration,
}

/// What caused a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::client::jobs) enum Trigger {
    /// Its scheduler.
    Regular,
    /// A new loop, for a planned time that has already passed.
    CatchUp { max_lateness: Duration, loop_began: SystemTime },
    /// An operator, who named the planned time.
    Manual,
    /// An operator, who wants another attempt whatever the records say.
    Again,
}

impl Trigger {
    pub(in crate::client::jobs) fn is_manual(self) -> bool {
        matches!(self, Trigger::Manual | Trigger::Again)
    }
}

/// What the records say about a period.
pub(in crate::client::jobs) enum Verdict {
    Due,
    /// This attempt may be retried after a delay.
    Delayed {
        failed: RunRecord,
        delay: Duration,
    },
    /// This record makes another attempt unnecessary.
    Done(RunRecord),
    /// The period has no final record, but this start must not run it.
    Barred(Bar),
}

/// Why a start must not run its period.
#[derive(Clone, Copy)]
pub(in crate::client::jobs) enum Bar {
    Paused,
    /// A catch-up is later than its limit.
    TooLate,
    /// A catch-up is for a time at which its schedule was not active.
    Inactive,
    /// Another schedule has replaced this one.
    Replaced,
    /// The time belongs to the schedule that this one replaced.
    Predecessor,
    /// A run of another schedule stands for this time, and no operator has replaced that schedule.
    Edited {
        /// A run has begun within this period and succeeded, so nothing is lost.
        is_period_done: bool,
    },
    /// The period overlaps one that a host in another time zone has run.
    OtherZone,
    /// The period may have run, and lost its record.
    Forgotten,
}

impl Bar {
    pub(in crate::client::jobs) fn reason(self) -> &'static str {
        match self {
            Bar::Paused => "the job was paused",
            Bar::TooLate => "it is too late to catch up",
            Bar::Inactive => "planned before the schedule was declared",
            Bar::Replaced => "its schedule was replaced",
            Bar::Predecessor => "it belongs to the schedule that was replaced",
            Bar::Edited { .. } => "it has run on another schedule",
            Bar::OtherZone => "it has run in another time zone",
            Bar::Forgotten => "its record may have been dropped",
        }
    }
}

/// The settings of one start, and what it has done so far.
pub(in crate::client::jobs) struct Rules {
    pub(in crate::client::jobs) id: RunId,
    /// `None` for an ID that the caller chose.
    pub(in crate::client::jobs) declaration: Option<Declaration>,
    pub(in crate::client::jobs) trigger: Trigger,
    pub(in crate::client::jobs) retries: Retries,
    /// The time by which the period was chosen.
    pub(in crate::client::jobs) started_at: SystemTime,
    /// The next planned time, at which a start on a schedule gives up. A start by hand has none.
    pub(in crate::client::jobs) ends_at: Option<SystemTime>,
    /// The records that this start has tried to write. They may be stored, but their work never began.
    pub(in crate::client::jobs) unconfirmed: Vec<RunRecord>,
    /// The attempt whose retry delay this start has waited out.
    pub(in crate::client::jobs) delayed_after: Option<u32>,
}

impl Rules {
    /// `Done` and `Barred` hold for any reader. The others hold only for the holder of the lock, to whom a running
    /// attempt is an abandoned one.
    pub(in crate::client::jobs) fn verdict(&self, contents: &Contents, now: SystemTime) -> Verdict {
        if self.trigger == Trigger::Again {
            return Verdict::Due;
        }
        let latest = self.latest(contents);
        if let Some(run) = &latest
            && run.is_final(self.retries.attempts)
        {
            return Verdict::Done(run.clone());
        }
        let Some(run) = latest else {
            // An operator is told which run it was.
            if self.trigger.is_manual()
                && let Some(run) = self.substitute(contents).or_else(|| self.overlapping_run(contents))
            {
                return Verdict::Done(run.clone());
            }
            return match self.bar(contents, now) {
                Some(bar) => Verdict::Barred(bar),
                None => Verdict::Due,
            };
        };
        if self.is_paused(contents, now) {
            return Verdict::Barred(Bar::Paused);
        }
        // A wrong clock on the other host can change the delay only within these bounds.
        let elapsed = now.duration_since(record::from_unix_millis(run.ended_ms())).unwrap_or_default();
        let delay = self.retries.delay.saturating_sub(elapsed);
        if delay.is_zero() || self.delayed_after == Some(run.attempt) {
            return Verdict::Due;
        }
        Verdict::Delayed { failed: run, delay }
    }

    /// The record that decides whether the period needs another attempt. A text of version 0.1.0 can have several.
    pub(in crate::client::jobs) fn latest(&self, contents: &Contents) -> Option<RunRecord> {
        let counts = |run: &&RunRecord| match run.outcome {
            RunOutcome::Missed => false,
            RunOutcome::Skipped => !self.trigger.is_manual(),
            _ => !self.is_unconfirmed(run),
        };
        let remembered = contents.earlier_ids.record_of(self.id.text());
        let recorded = contents.runs.iter().filter(counts).filter(|run| self.id.matches(run));
        remembered.iter().chain(recorded).max_by_key(|run| run.is_final(self.retries.attempts)).cloned()
    }

    /// True for a record that this start wrote without getting a confirmation.
    pub(in crate::client::jobs) fn is_unconfirmed(&self, run: &RunRecord) -> bool {
        // The holder alone is not enough, because `as_holder` gives earlier starts the same one.
        self.unconfirmed.iter().any(|own| own.is(run))
    }

    /// True during a pause, and afterwards for the planned times that fell into it.
    fn is_paused(&self, contents: &Contents, now: SystemTime) -> bool {
        if self.trigger.is_manual() {
            return false;
        }
        if contents.pauses.active(record::unix_millis(now)).is_some() {
            return true;
        }
        // A calendar period has no planned time, so it can still run when the pause is over.
        if self.ends_at.is_none() {
            return false;
        }
        let Some(interval) = self.id.interval() else { return false };
        Span::due(interval, true).covered_by(&contents.pauses.spans()).is_some()
    }

    /// Why this start must not make the first attempt of its period.
    pub(in crate::client::jobs) fn bar(&self, contents: &Contents, now: SystemTime) -> Option<Bar> {
        if self.is_paused(contents, now) {
            return Some(Bar::Paused);
        }
        let RunId::Planned(schedule, interval) = &self.id else { return None };
        match self.trigger {
            Trigger::Manual | Trigger::Again => self.bar_by_retention(contents, now),
            Trigger::Regular => {
                let mut contents = Cow::Borrowed(contents);
                let is_new_edit = self.is_new_edit(&contents.definitions);
                if is_new_edit {
                    self.define(contents.to_mut(), now);
                }
                let definition = contents.definitions.get(schedule.text());
                let is_due = definition.is_some_and(|definition| definition.is_due(interval));
                // The start that makes a change owns its time, even if it gives up only after its period.
                let owns_time = is_due || is_new_edit || self.is_edited_period(&contents.definitions);
                if let Some(bar) = self.bar_by_replacement(&contents, definition, interval, owns_time) {
                    return Some(bar);
                }
                // A start on a schedule never runs a period that is over. It reports a miss instead.
                if self.ends_at.is_some() { None } else { self.bar_by_retention(&contents, now) }
            }
            Trigger::CatchUp { max_lateness, loop_began } => {
                // The loop has not stored its settings yet, and an edit or another zone changes what is due.
                let mut declared = contents.clone();
                let declaration = self.declaration.as_ref()?;
                changes::activate_on_host(&mut declared, declaration, changes::after_ms(loop_began), loop_began);
                let is_due = declared.definitions.get(schedule.text()).is_some_and(|own| own.is_due(interval));
                let is_new_edit = self.is_new_edit(&contents.definitions);
                let contents = if is_new_edit { &declared } else { contents };
                let definition = contents.definitions.get(schedule.text());
                // A new edit may be a second line, so a time that is not due needs the warning of `Bar::Inactive`.
                if let Some(bar) = self.bar_by_replacement(contents, definition, interval, is_due || is_new_edit) {
                    return Some(bar);
                }
                // A time from before the store knew the schedule may have run in another store, or under another name.
                if !is_due {
                    return Some(Bar::Inactive);
                }
                let lateness = now.duration_since(interval.start).unwrap_or_default();
                if lateness > max_lateness { Some(Bar::TooLate) } else { None }
            }
        }
    }

    /// True if this start's schedule takes the place of another, which is not stored yet.
    pub(super) fn is_new_edit(&self, definitions: &Definitions) -> bool {
        let Some(declaration) = &self.declaration else { return false };
        !definitions.is_replaced(&declaration.schedule) && changes::predecessor(definitions, declaration).is_some()
    }

    /// True if this start is for a period that has taken the place of another, without replacing it.
    ///
    /// Such a period may start at any time. If `1mo` is declared on the 9th, this month is not due, but may still run.
    fn is_edited_period(&self, definitions: &Definitions) -> bool {
        let Some(declaration) = &self.declaration else { return false };
        if declaration.has_planned_times {
            return false;
        }
        let Some(definition) = definitions.get(declaration.schedule.text()) else { return false };
        let Some(term) = definition.earlier_terms().last() else { return false };
        definitions.get(&term.text).is_some_and(|old| old.standing == Standing::Retired)
    }

    /// Bars a time that may have run, and lost its record since.
    pub(super) fn bar_by_retention(&self, contents: &Contents, now: SystemTime) -> Option<Bar> {
        let interval = self.id.interval()?;
        // The current period keeps its record. If it could be barred, the times of a wrong clock would stop the job.
        // The exception is a start by hand, such as for today's midnight after a daily schedule has replaced one that
        // ran every minute. That run is recorded under the old schedule, whose later runs can have dropped it.
        let is_inherited = self.trigger.is_manual() && self.is_before_first_run(contents);
        if now < interval.end && !is_inherited {
            return None;
        }
        // The period has no recorded attempt, so another record of it, such as a miss, shows that it did not run.
        if contents.runs.iter().any(|run| self.id.matches(run) && !run.may_have_run) {
            return None;
        }
        let is_forgotten = self.histories(contents).iter().any(|history| history.may_have_dropped(interval));
        if is_forgotten { Some(Bar::Forgotten) } else { None }
    }

    /// True if this start's schedule has replaced another, and its first run is later than this start's time.
    fn is_before_first_run(&self, contents: &Contents) -> bool {
        let RunId::Planned(schedule, interval) = &self.id else { return false };
        let Some(definition) = contents.definitions.get(schedule.text()) else { return false };
        definition.belongs_to_predecessor(record::unix_millis(interval.start))
    }

    /// Bars a time that a change of schedule has given to another schedule, or that has run in another zone.
    fn bar_by_replacement(
        &self,
        contents: &Contents,
        definition: Option<&Definition>,
        interval: &Interval,
        is_due: bool,
    ) -> Option<Bar> {
        let definition = definition?;
        if definition.is_replaced() {
            return Some(Bar::Replaced);
        }
        if let Some(run) = self.substitute(contents) {
            let other = run.schedule.as_ref().and_then(|text| contents.definitions.get(text));
            let is_declared = other.is_none_or(|other| other.is_replaced() || other == definition);
            if is_declared {
                return Some(Bar::Predecessor);
            }
            // On a name with several active schedules, a retired one that is in use again must not yield every day.
            if definition.standing != Standing::Retired || run.started_ms <= definition.changed_ms {
                // The substitute is only the nearest run. It can be from the week before, or have failed, while later
                // runs of the old schedule have done the period's work.
                let history = History::of(contents, definition);
                let is_period_done = history.runs().any(|run| run.started() >= interval.start && run.has_succeeded());
                return Some(Bar::Edited { is_period_done });
            }
        }
        if self.overlapping_run(contents).is_some() {
            return Some(Bar::OtherZone);
        }
        // If a host with a fast clock made the change, this bars the new times until that clock's reading. They cannot be
        // told from the past times of a host with a slow clock, which must not run.
        // The lineage takes precedence: it can make a time before the successor's first run due.
        let is_before_first_run = definition.belongs_to_predecessor(record::unix_millis(interval.start));
        if definition.is_active() && is_before_first_run && !is_due { Some(Bar::Predecessor) } else { None }
    }

    /// The histories that include this start's schedule.
    fn histories<'c>(&self, contents: &'c Contents) -> Vec<History<'c>> {
        let RunId::Planned(schedule, _) = &self.id else { return Vec::new() };
        let Some(definition) = contents.definitions.get(schedule.text()) else { return Vec::new() };
        let mut histories = vec![History::of(contents, definition)];
        if !definition.is_active() {
            histories.extend(contents.definitions.successors(definition).map(|other| History::of(contents, other)));
        }
        histories
    }

    /// The run of an earlier or later schedule that stands for this start's planned time.
    fn substitute<'c>(&self, contents: &'c Contents) -> Option<&'c RunRecord> {
        let RunId::Planned(schedule, interval) = &self.id else { return None };
        let planned = PlannedTime::new(schedule, interval);
        self.histories(contents).iter().find_map(|history| history.substitute(&planned))
    }

    fn overlapping_run<'c>(&self, contents: &'c Contents) -> Option<&'c RunRecord> {
        let RunId::Planned(schedule, interval) = &self.id else { return None };
        let definition = contents.definitions.get(schedule.text())?;
        History::of(contents, definition).overlapping_run(&definition.term(), &PlannedTime::new(schedule, interval))
    }

    /// Stores the schedule of this start. Returns its definition, if the start may change that.
    pub(super) fn define<'c>(&self, contents: &'c mut Contents, now: SystemTime) -> Option<&'c mut Definition> {
        let declaration = self.declaration.as_ref()?;
        let interval = self.id.interval()?;
        // A start for a period that is long over does not make the periods since then due.
        let current = declaration.schedule.interval_at(now).ok()?;
        let since_ms = record::unix_millis(interval.start.max(current.start));
        if self.trigger.is_manual() {
            let definition = if contents.definitions.iter().any(Definition::is_active) {
                Definition::new(declaration, Standing::ByHand, since_ms, now)
            } else {
                // Without an active schedule nothing is ever due, so the job would stay healthy for ever.
                Definition::new(declaration, Standing::Active, record::unix_millis(now), now)
            };
            contents.definitions.get_or_insert(definition);
            return None;
        }
        // A retry may finish the last run of a replaced schedule.
        if contents.definitions.is_replaced(&declaration.schedule) {
            return None;
        }
        changes::activate_on_host(contents, declaration, since_ms, now);
        contents.definitions.get_mut(declaration.schedule.text())
    }
}
