//! [`Run`]: a started run, which records its outcome.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use crate::client::engine::ReleaseWait;
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::log::RunLog;
use crate::client::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::client::locks::leases::{HasLeases, Leases};
use crate::client::locks::{Guard, LockGuard, MultiGuard};
use crate::types::cause::Cause;
use crate::types::duration_text::saturating_millis;
use crate::types::{Effect, Error, ErrorKind, LossReason, Moment, Result};

/// The result of starting a [`Job`](crate::Job).
#[derive(Debug)]
#[must_use = "dropping a run abandons it"]
#[allow(clippy::large_enum_variant, reason = "it is matched at once, and a box would complicate that")]
pub enum Start<G: Guard = LockGuard> {
    /// This caller runs the period.
    Started(Run<G>),
    /// The period already has this run. For an [ID](crate::Lock::once_for) that has outlasted its record, only the
    /// `period`, `attempt` and `outcome` are known, and `host` is empty.
    Skipped(RunRecord),
}

/// A run of a [`Job`](crate::Job) that is recorded as started, and holds the job's lock. It dereferences to the
/// guard of that lock.
///
/// Dropping it releases the lock without an outcome, so the run shows as
/// [abandoned](RunOutcome::Abandoned).
#[must_use = "dropping a run abandons it; call `succeed`, `fail` or `cancel`"]
pub struct Run<G: Guard = LockGuard> {
    /// The guard of the job's own lock comes first.
    pub(in crate::client::jobs) guards: MultiGuard<G>,
    pub(in crate::client::jobs) log: RunLog,
    pub(in crate::client::jobs) record: RunRecord,
    /// The attempt that this one retries.
    pub(in crate::client::jobs) replaced: Option<RunRecord>,
    pub(in crate::client::jobs) began: Moment,
}

impl<G: Guard> Run<G> {
    /// The ID of the period. It can serve as an idempotency key.
    pub fn period(&self) -> &str {
        &self.record.period
    }

    /// The number of this attempt in its period, from 1.
    pub fn attempt(&self) -> u32 {
        self.record.attempt
    }

    /// The guard of the job's lock.
    pub fn guard(&self) -> &G {
        &self.guards()[0]
    }

    /// The guards of the job's lock and then of those that it [also](crate::Job::also) holds.
    pub fn guards(&self) -> &[G] {
        self.guards.guards()
    }

    /// The record that was written at the start, with the [planned time](RunRecord::scheduled_time).
    pub fn record(&self) -> &RunRecord {
        &self.record
    }

    /// Checks that all locks of this run are still held.
    ///
    /// # Errors
    ///
    /// The reason for the first lost lease.
    pub fn check(&self) -> Result<(), LossReason> {
        self.guards.check()
    }

    /// Records that the work succeeded, and releases the lock.
    ///
    /// The outcome is recorded even if the lease was lost, unless another attempt has begun since. If the
    /// store does not respond, the write is retried for one TTL.
    ///
    /// # Errors
    ///
    /// [`Lost`](ErrorKind::Lost) if the lease was lost during the work, but not if it expired while the write
    /// was retried. Otherwise the store's error if the outcome could not be recorded, or as
    /// [`LockGuard::release`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the outcome may not be recorded, and the lock is released in the background.
    pub async fn succeed(self) -> Result<()> {
        self.end(Some(self.succeeded()), ReleaseWait::Retries).await
    }

    /// Records that the work failed, and releases the lock. Anyone who can read the store can see `reason`,
    /// which is cut to [`RunRecord::MAX_TEXT_BYTES`].
    ///
    /// If this run was told of an [abandoned](crate::Lock::detect_abandonment) lock, the next holder is told too.
    ///
    /// # Errors
    ///
    /// As [`succeed`](Run::succeed).
    ///
    /// # Cancel safety
    ///
    /// As [`succeed`](Run::succeed).
    pub async fn fail(self, reason: &str) -> Result<()> {
        self.end(Some(self.failed(reason)), ReleaseWait::Retries).await
    }

    /// Withdraws the record of this run and releases the lock, so that another host can start the period.
    /// Use it only if the work never began.
    ///
    /// # Errors
    ///
    /// As [`succeed`](Run::succeed).
    ///
    /// # Cancel safety
    ///
    /// As [`succeed`](Run::succeed).
    pub async fn cancel(self) -> Result<()> {
        self.guards.waive_hold();
        self.end(self.replaced.clone(), ReleaseWait::Retries).await
    }

    pub(in crate::client::jobs) fn succeeded(&self) -> RunRecord {
        let duration_ms = Some(saturating_millis(self.log.engine.clock.now().since(self.began)));
        RunRecord { outcome: RunOutcome::Succeeded, duration_ms, ..self.record.clone() }
    }

    pub(in crate::client::jobs) fn failed(&self, reason: &str) -> RunRecord {
        RunRecord { outcome: RunOutcome::Failed, reason: record::shorten(reason), ..self.succeeded() }
    }

    /// Replaces the record of this run, or deletes it, and releases the locks.
    pub(in crate::client::jobs) async fn end(&self, record: Option<RunRecord>, wait: ReleaseWait) -> Result<()> {
        debug_assert!(
            self.record.outcome == RunOutcome::Running && self.record.attempt > 0,
            "a run ends that never started"
        );
        // A cancellation restores the previous attempt's record, which is no failure of this run.
        let has_failed =
            record.as_ref().is_some_and(|record| record.is(&self.record) && record.outcome == RunOutcome::Failed);
        if has_failed {
            self.keep_inherited_marks();
        }
        // Checked before the write, during which the lease may expire without harm.
        let was_held = self.check().is_ok();
        // Written before the release, so that the next holder does not take this run for an abandoned one.
        let recorded = self.replace_record(record).await;
        // A break may have happened during the work, however late it is noticed.
        let ended_later = was_held && self.check().is_err_and(|loss| loss != LossReason::NotHeld);
        let released = self.leases().release(wait).await;

        let is_lost = released.as_ref().is_err_and(|error| error.kind() == ErrorKind::Lost);
        if !is_lost {
            return recorded.and(released);
        }
        if ended_later { recorded } else { released }
    }

    /// Keeps the marks of the locks that a previous holder has abandoned. A failed run may not have repaired their data.
    fn keep_inherited_marks(&self) {
        for guard in self.guards() {
            let lease = guard.lease();
            if lease.marked.as_ref().is_some_and(|marked| marked.abandoned_by.get().is_some()) {
                lease.mark_abandoned();
            }
        }
    }

    async fn replace_record(&self, record: Option<RunRecord>) -> Result<()> {
        let change = |contents: &mut Contents| {
            let Contents { runs, earlier_ids, .. } = contents;
            let Some(at) = runs.iter().position(|run| run.is(&self.record)) else {
                // The job may have been retired during the run. A retry must still see that the run succeeded.
                let was_retired = earlier_ids.take_unfinished(&self.record);
                if was_retired && let Some(record) = &record {
                    earlier_ids.remember(record);
                }
                return was_retired;
            };
            match &record {
                Some(record) => runs[at] = record.clone(),
                None => {
                    runs.remove(at);
                }
            }
            true
        };
        let timeout = self.guard().lease().validity().ttl();
        let mut updated = self.log.update_contents(None, timeout, change).await;
        // One lost reply can use up a short TTL. If the lease is still valid, the store has answered since.
        if updated.as_ref().is_err_and(|error| error.kind() == ErrorKind::TimedOut) && self.check().is_ok() {
            updated = self.log.update_contents(None, Duration::ZERO, change).await;
        }

        let name = &self.log.name;
        let period = self.period();
        let error = match updated {
            Ok(was_found) => {
                // A cancellation removes the record itself, so after a lost reply it finds none.
                let is_outcome = record.as_ref().is_some_and(|record| record.is(&self.record));
                if is_outcome && !was_found {
                    tracing::warn!(
                        %name,
                        period,
                        "a run could not find its record, so its outcome is not recorded; unless it was cleared or \
                         retried, check that the store keeps its data and that no proxy sends reads to a replica"
                    );
                }
                return Ok(());
            }
            Err(error) => error,
        };
        tracing::warn!(%name, period, %error, "could not record the outcome of a run");
        let effect = if error.may_have_taken_effect() { Effect::Unknown } else { Effect::None };
        let text = format!("could not record the outcome of \"{name}\" for {period}: {error}");
        Err(Error::new(error.kind(), effect, text).with_cause(Cause::UnrecordedOutcome).with_source(error))
    }
}

impl<G: Guard> Deref for Run<G> {
    type Target = G;

    fn deref(&self) -> &G {
        self.guard()
    }
}

impl<G: Guard> HasLeases for Run<G> {
    fn leases(&self) -> Leases<'_> {
        self.guards.leases()
    }
}

impl<G: Guard> fmt::Debug for Run<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("record", &self.record).field("guards", &self.guards()).finish_non_exhaustive()
    }
}
