//! Ends a start on a schedule whose time is over, and records that its run was missed.

use std::time::Duration;

use super::rules::Bar;
use super::run::Start;
use super::start::{ERROR_DELAY, RECORD_TIME, Starter};
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::client::locks::Guard;
use crate::types::{Effect, Error, ErrorKind, Holder, Result};

/// What the records say about a period that this start could not run.
#[allow(clippy::large_enum_variant, reason = "it is matched at once")]
enum Conclusion {
    Missed,
    /// This record shows that another host has started the run, or why none had to.
    NotMissed(RunRecord),
}

impl<G: Guard> Starter<'_, G> {
    /// Ends a start whose time is over: with another host's run, or by recording that there was none.
    pub(super) async fn give_up(mut self, cause: Error) -> Result<Start<G>> {
        debug_assert!(self.is_scheduled(), "only a start on a schedule can miss its run");
        let is_contended = cause.kind() == ErrorKind::Contended;
        if is_contended {
            let holder = cause.held_by().and_then(|by| by.holder);
            self.wait_for_record_of(holder).await;
        }
        let why = match cause.held_by() {
            Some(by) => format!("the lock {}", by.obstacle()),
            None => cause.to_string(),
        };
        let mut missed = self.new_record(Holder::fresh(), RunOutcome::Missed);
        // An error of the store is not recorded, because its text may contain secrets.
        missed.reason = if is_contended { record::shorten(&why) } else { "the store was unavailable".to_owned() };

        // A store that has failed until now gets only one more try.
        let timeout = if is_contended { RECORD_TIME } else { Duration::ZERO };
        let log = self.log.clone();
        let change = |contents: &mut Contents| self.add_if_missed(contents, &missed);
        let conclusion = log.update_contents(None, timeout, change).await;

        let name = &log.name;
        let period = &missed.period;
        match conclusion {
            Ok(Conclusion::NotMissed(run)) => Ok(Start::Skipped(run)),
            Ok(Conclusion::Missed) => {
                let text = format!("\"{name}\" missed its run for {period}: {why}");
                if is_contended {
                    return Err(Error::contended(text, cause.held_by().cloned()));
                }
                Err(Error::refused(ErrorKind::Unavailable, text))
            }
            Err(error) => {
                let text = format!("\"{name}\" may have missed its run for {period}: {error}");
                Err(Error::new(error.kind(), Effect::Unknown, text).with_source(error))
            }
        }
    }

    /// Adds `missed` to `contents`, unless they already account for the period.
    fn add_if_missed(&mut self, contents: &mut Contents, missed: &RunRecord) -> Conclusion {
        if let Some(run) = self.rules.latest(contents) {
            return Conclusion::NotMissed(run);
        }
        if contents.runs.iter().any(|run| self.rules.id.matches(run) && run.outcome == RunOutcome::Missed) {
            return Conclusion::Missed;
        }
        // This removes a record of this start whose write was not confirmed.
        self.remove_earlier_records(contents);
        if let Some(replaced) = &self.replaced {
            // The retry never began, so the attempt before it stands.
            contents.runs.push(replaced.clone());
            return Conclusion::Missed;
        }
        let now = self.log.engine.clock.wall_time();
        match self.rules.bar(contents, now) {
            // A catch-up that has waited beyond its limit has missed the run too.
            None | Some(Bar::TooLate) => {
                let may_have_run = self.rules.bar_by_retention(contents, now).is_some();
                self.add_record(contents, &RunRecord { may_have_run, ..missed.clone() });
                Conclusion::Missed
            }
            Some(Bar::Paused) => {
                self.note_pause(contents);
                Conclusion::NotMissed(self.skipped_record(Bar::Paused))
            }
            Some(bar) => Conclusion::NotMissed(self.skipped_record(bar)),
        }
    }

    /// Waits briefly for the lock's holder to write a record, since it may be a host that started at the same moment.
    async fn wait_for_record_of(&self, holder: Option<Holder>) {
        let engine = &self.log.engine;
        let limit = RECORD_TIME.min(self.time_to_next_run().unwrap_or_default());
        let until = engine.clock.now().after(limit);
        while engine.clock.now() < until && !engine.lifecycle.has_reached(self.final_phase()) {
            let Ok(contents) = self.log.read_contents().await else { return };
            if self.rules.latest(&contents).is_some() || contents.runs.iter().any(|run| Some(run.holder) == holder) {
                return;
            }
            self.sleep(ERROR_DELAY).await;
        }
    }
}
