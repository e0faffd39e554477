//! Tells the caller and the monitors why a start has not run its period: it is barred, or is waiting for a lock.

use std::time::Duration;

use super::rules::{Bar, Trigger};
use super::start::{RECORD_TIME, Starter};
use super::warnings;
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::record::{self, RunRecord};
use crate::client::jobs::records::span::Span;
use crate::client::jobs::schedules::definition::Definitions;
use crate::client::locks::Guard;
use crate::types::{Error, Result};

/// How long a start counts as waiting after it last said so. It says so again after half of this time.
const WAITING_TTL: Duration = Duration::from_mins(15);

impl<G: Guard> Starter<'_, G> {
    /// Returns the record that tells the caller why this start runs nothing.
    pub(super) async fn skip(&self, bar: Bar, definitions: &Definitions) -> Result<RunRecord> {
        let name = &self.log.name;
        let id = &self.rules.id;
        match bar {
            Bar::Paused => self.tell_monitors(Self::note_pause).await,
            Bar::Replaced => warnings::warn_of_replaced_schedule(name, id, definitions),
            Bar::Inactive => warnings::warn_of_no_catch_up(name, id, self.rules.is_new_edit(definitions)),
            Bar::Edited { is_period_done } => {
                // A period may be started every hour for a month. If it has had its run, only the start that changes
                // the schedule warns.
                let has_had_run = is_period_done && !self.is_scheduled();
                if !has_had_run || self.rules.is_new_edit(definitions) {
                    warnings::warn_of_edit(name, id);
                }
                self.tell_monitors(Self::note_edit).await;
            }
            Bar::OtherZone => self.tell_monitors(Self::note_zone).await,
            // A is replaced by B, and then C starts. The run that stands for C's time is still A's, but C is an edit.
            Bar::Predecessor if self.rules.is_new_edit(definitions) => self.tell_monitors(Self::note_edit).await,
            Bar::TooLate | Bar::Predecessor => {}
            Bar::Forgotten => {
                return Err(Error::invalid_config(format!(
                    "the records of \"{name}\" do not reach back to {}, so it may have run; use --again or Job::again to run it anyway",
                    id.text()
                )));
            }
        }
        Ok(self.skipped_record(bar))
    }

    /// Stores that this start is waiting for its turn, unless the contents that it has `seen` say so.
    pub(super) async fn report_waiting(&self, seen: &Contents) {
        let mut noted = seen.clone();
        self.note_waiting(&mut noted);
        if noted != *seen {
            self.tell_monitors(Self::note_waiting).await;
        }
    }

    /// A failure does not end the start. Monitors then report a missed run, which is the safe mistake.
    async fn tell_monitors(&self, note: fn(&Self, &mut Contents)) {
        let change = |contents: &mut Contents| note(self, contents);
        // Boxed, because it is rare and would enlarge the future of every start.
        if let Err(error) = Box::pin(self.log.update_contents(None, RECORD_TIME, change)).await {
            tracing::debug!(name = %self.log.name, %error, "could not store why a run has not started");
        }
    }

    /// Excuses the run that a pause has just prevented.
    pub(super) fn note_pause(&self, contents: &mut Contents) {
        let Some(interval) = self.rules.id.interval() else { return };
        let now = self.log.engine.clock.wall_time();
        // A catch-up, or a start after its period, is for a run that was missed before the pause.
        if self.rules.trigger != Trigger::Regular || now >= interval.end {
            return;
        }
        let mut paused = contents.pauses.spans();
        let Some(definition) = self.rules.define(contents, now) else { return };
        paused.extend(&definition.excused);
        let due = Span::due(interval, definition.has_planned_times);
        if due.covered_by(&paused).is_none() {
            definition.add_excuse(due);
        }
    }

    /// Stores an edit whose first start is skipped. Otherwise the old schedule's next time would count as missed.
    ///
    /// Two lines that are both skipped for a third schedule's run add a term at each start. After about 24 starts,
    /// that run's term is dropped, and the period runs once more.
    fn note_edit(&self, contents: &mut Contents) {
        // A loop stores its schedule itself, from the time at which it began.
        if self.rules.trigger == Trigger::Regular && self.rules.is_new_edit(&contents.definitions) {
            self.rules.define(contents, self.log.engine.clock.wall_time());
        }
    }

    /// Stores the zone of a start that is skipped for it. Otherwise the old zone's next time would count as missed.
    fn note_zone(&self, contents: &mut Contents) {
        if self.rules.trigger != Trigger::Regular || !self.is_scheduled() {
            return;
        }
        let Some(declaration) = &self.rules.declaration else { return };
        let Some(definition) = contents.definitions.get(declaration.schedule.text()) else { return };
        // Hosts that stay in two zones would change it twice in each period, which pushes out the terms with misses.
        if definition.term().has_undeclared_zone {
            return;
        }
        self.rules.define(contents, self.log.engine.clock.wall_time());
    }

    fn note_waiting(&self, contents: &mut Contents) {
        let now = self.log.engine.clock.wall_time();
        let Some(ends_at) = self.rules.ends_at else { return };
        if self.rules.latest(contents).is_some() || self.rules.bar(contents, now).is_some() {
            return;
        }
        // While starts on two schedules wait, each takes the job back at every poll, which costs a write and a term.
        let Some(definition) = self.rules.define(contents, now) else { return };
        let after_ms = |time: Duration| Some(record::unix_millis(ends_at.min(now + time)));
        if definition.waiting_until_ms < after_ms(WAITING_TTL / 2) {
            definition.waiting_until_ms = after_ms(WAITING_TTL);
        }
    }
}
