//! Records a run once its start has the locks, or explains why it must not run.

use std::time::Duration;

use super::rules::{Bar, Trigger, Verdict};
use super::run::Run;
use super::start::{Attempt, Starter};
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::identity::{self, RunId};
use crate::client::jobs::records::older_versions;
use crate::client::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::client::jobs::schedules::definition::Definitions;
use crate::client::locks::{Guard, MultiGuard};
use crate::types::{FencingToken, Holder, Moment, Result};

/// What a start decides when it has the locks and the current records.
#[allow(clippy::large_enum_variant, reason = "it is matched at once")]
enum Decision {
    /// The records contain this start's run.
    Recorded,
    /// The period is due, but the next planned time has come.
    PeriodOver,
    Delayed {
        failed: RunRecord,
        delay: Duration,
    },
    Done(RunRecord),
    Barred(Bar, Definitions),
}

impl<G: Guard> Starter<'_, G> {
    /// Records a run under these guards, or releases them.
    pub(super) async fn record(&mut self, guards: Vec<G>) -> Result<Attempt<G>> {
        self.set_recording(true);
        let attempt = self.record_or_release(guards).await;
        // A write that failed may still have been applied.
        self.set_recording(!self.rules.unconfirmed.is_empty());
        attempt
    }

    fn set_recording(&self, is_recording: bool) {
        if let Some(recording) = self.recording {
            recording.send_replace(is_recording);
        }
    }

    async fn record_or_release(&mut self, mut guards: Vec<G>) -> Result<Attempt<G>> {
        // The job's own lock comes first, because the write depends on its lease.
        guards.sort_by_key(|guard| *guard.lease().validity().name() != self.log.name);
        let guards = MultiGuard::join(guards);
        let own_guard = &guards.guards()[0];
        let lease = own_guard.lease().validity();
        debug_assert!(*lease.name() == self.log.name, "a run is recorded without the lock of its job");
        let log = self.log.clone();
        let began = log.engine.clock.now();
        let mut record = self.new_record(lease.holder(), RunOutcome::Running);
        record.token = own_guard.token_if_any().map(FencingToken::number);

        let id = self.rules.id.clone();
        let change = |contents: &mut Contents| self.add_if_due(contents, &mut record);
        let decision = log.update_with_id(id.given_text(), Some(lease), lease.ttl(), change).await;
        let attempt = match decision {
            Ok(Decision::Recorded) => return self.begin(guards, record, began).await,
            Ok(Decision::Barred(bar, definitions)) => {
                // Released first, because a skip may write a note, which needs no lock.
                release_unused(guards).await;
                return self.skip(bar, &definitions).await.map(Attempt::Skipped);
            }
            Ok(Decision::PeriodOver) => Ok(Attempt::PeriodOver),
            Ok(Decision::Delayed { failed, delay }) => Ok(Attempt::Delayed { failed, delay }),
            Ok(Decision::Done(run)) => Ok(Attempt::Skipped(run)),
            Err(error) => Err(error),
        };
        release_unused(guards).await;
        attempt
    }

    /// Completes `record` and adds it to `contents`, if the rules allow a run.
    fn add_if_due(&mut self, contents: &mut Contents, record: &mut RunRecord) -> Decision {
        // After a lost reply, a retry finds its own record.
        if contents.runs.iter().any(|run| run.is(record)) {
            return Decision::Recorded;
        }
        match self.rules.verdict(contents, self.log.engine.clock.wall_time()) {
            Verdict::Due => {}
            Verdict::Delayed { failed, delay } => return Decision::Delayed { failed, delay },
            Verdict::Done(run) => return Decision::Done(run),
            Verdict::Barred(bar) => return Decision::Barred(bar, contents.definitions.clone()),
        }
        if self.time_to_next_run() == Some(Duration::ZERO) {
            return Decision::PeriodOver;
        }
        self.remove_earlier_records(contents);
        match &self.replaced {
            Some(replaced) => {
                record.attempt = replaced.attempt.saturating_add(1);
                record.repeats_success = replaced.has_succeeded();
                record.planned |= replaced.planned;
            }
            None => {
                record.attempt = 1;
                record.repeats_success = false;
            }
        }
        // Noted before the write, whose reply may be lost.
        self.rules.unconfirmed.push(record.clone());
        let is_allowed = record.attempt <= self.rules.retries.attempts.max(1) && !record.repeats_success;
        debug_assert!(is_allowed || self.rules.trigger == Trigger::Again, "a finished period starts again: {record:?}");
        self.add_record(contents, record);
        Decision::Recorded
    }

    /// Adds the only record of this period, and its schedule in the same write.
    pub(super) fn add_record(&self, contents: &mut Contents, record: &RunRecord) {
        debug_assert!(self.rules.id.matches(record), "a start would not find its own record: {record:?}");
        debug_assert!(!contents.runs.iter().any(|run| self.rules.id.matches(run)), "{} has two records", record.period);
        // Records that were stored without a schedule have only just been given theirs.
        older_versions::define_recorded(&mut contents.definitions, &contents.runs);
        if let Some(definition) = self.rules.define(contents, self.log.engine.clock.wall_time()) {
            definition.waiting_until_ms = None;
        }
        contents.runs.push(record.clone());
    }

    /// Hands a recorded run to the caller. If a lease was lost during the write, it withdraws the record instead.
    async fn begin(&self, guards: MultiGuard<G>, record: RunRecord, began: Moment) -> Result<Attempt<G>> {
        let run = Run { guards, log: self.log.clone(), record, replaced: self.replaced.clone(), began };
        if let Err(lost) = run.check() {
            let _ = run.cancel().await;
            return Err(lost.into());
        }
        Ok(Attempt::Started(run))
    }

    /// Makes room for a new record of the period, and remembers the attempt that it replaces.
    pub(super) fn remove_earlier_records(&mut self, contents: &mut Contents) {
        let mut earlier: Vec<_> = contents.runs.extract_if(.., |run| self.rules.id.matches(run)).collect();
        earlier.extend(contents.earlier_ids.take(self.rules.id.text()));
        // An unconfirmed record of this start is no attempt, and has already replaced the one in `self.replaced`.
        let has_own_record = earlier.iter().any(|run| self.rules.is_unconfirmed(run));
        if !has_own_record {
            earlier.retain(|run| run.outcome != RunOutcome::Missed);
            self.replaced = earlier.into_iter().max_by_key(|run| run.attempt);
        }
        if let RunId::Planned(schedule, _) = &self.rules.id {
            identity::adopt(schedule, &mut contents.runs);
        }
    }

    pub(super) fn skipped_record(&self, bar: Bar) -> RunRecord {
        RunRecord { reason: bar.reason().to_owned(), ..self.new_record(Holder::fresh(), RunOutcome::Skipped) }
    }

    pub(super) fn new_record(&self, holder: Holder, outcome: RunOutcome) -> RunRecord {
        let engine = &self.log.engine;
        // A cron expression always has planned times, so only a period needs to say so.
        let is_period = matches!(&self.rules.id, RunId::Planned(schedule, _) if schedule.is_period());
        let mut record = RunRecord {
            holder,
            host: engine.info.host.clone(),
            pid: engine.info.pid,
            planned: is_period && self.is_scheduled(),
            manual: self.rules.trigger.is_manual(),
            ..RunRecord::without_host(outcome, record::unix_millis(engine.clock.wall_time()))
        };
        self.rules.id.describe(&mut record);
        record
    }
}

/// Releases the locks of a start that runs nothing, without their minimum holds.
async fn release_unused<G: Guard>(guards: MultiGuard<G>) {
    guards.waive_hold();
    let _ = guards.release().await;
}
