//! [`Run`]: a started run, which records its outcome.

use std::fmt;

use super::log::RunLog;
use super::record::{self, RunOutcome, RunRecord};
use crate::locks::{Guard, LockGuard, Validity};
use crate::words::{Effect, Error, ErrorKind, LossReason, Moment, Result};

/// A run of a [`Job`](crate::Job) that is recorded as started, and holds the job's lock.
///
/// Dropping it releases the lock without an outcome, so the run shows as
/// [abandoned](RunOutcome::Abandoned).
#[must_use = "dropping a run abandons it; call `succeed`, `fail` or `cancel`"]
pub struct Run<G: Guard = LockGuard> {
    pub(super) guard: G,
    pub(super) log: RunLog,
    pub(super) record: RunRecord,
    /// The attempt that this one retries.
    pub(super) replaced: Option<RunRecord>,
    pub(super) began: Moment,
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
        &self.guard
    }

    pub(crate) fn validity(&self) -> &Validity {
        self.guard.lease().validity()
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
        self.finish(RunOutcome::Succeeded, "").await
    }

    /// Records that the work failed, and releases the lock. Anyone who can read the store can see `reason`,
    /// which is cut to [`RunRecord::MAX_TEXT_BYTES`].
    ///
    /// # Errors
    ///
    /// As [`succeed`](Run::succeed).
    ///
    /// # Cancel safety
    ///
    /// As [`succeed`](Run::succeed).
    pub async fn fail(self, reason: &str) -> Result<()> {
        self.finish(RunOutcome::Failed, reason).await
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
    pub async fn cancel(mut self) -> Result<()> {
        self.guard.waive_hold();
        let replaced = self.replaced.take();
        self.end(replaced).await
    }

    async fn finish(self, outcome: RunOutcome, reason: &str) -> Result<()> {
        let fits = |(at, letter): &(usize, char)| at + letter.len_utf8() <= RunRecord::MAX_TEXT_BYTES;
        let reason = reason.char_indices().take_while(fits).map(|(_, letter)| letter).collect();
        let duration_ms = Some(record::millis(self.log.engine.clock.now().since(self.began)));
        let finished = RunRecord { outcome, reason, duration_ms, ..self.record.clone() };
        self.end(Some(finished)).await
    }

    async fn end(self, record: Option<RunRecord>) -> Result<()> {
        let change = |runs: &mut Vec<RunRecord>| {
            if let Some(at) = runs.iter().position(|run| run.is(&self.record)) {
                runs.splice(at..=at, record.clone());
            }
        };
        let was_held = self.validity().check().is_ok();
        let recorded = self.log.update(None, self.validity().ttl(), change).await.map_err(|error| {
            let (name, period) = (&self.log.name, self.period());
            tracing::warn!(%name, period, %error, "could not record the outcome of a run");
            let effect = if error.may_have_taken_effect() { Effect::Unknown } else { Effect::None };
            let text = format!("could not record the outcome of \"{name}\" for {period}: {error}");
            Error::new(error.kind(), effect, text).with_source(error)
        });
        // A break may have happened during the work, however late it is noticed.
        let ended_later = was_held && self.validity().check().is_err_and(|loss| loss != LossReason::NotHeld);
        match self.guard.release().await {
            Err(error) if error.kind() == ErrorKind::Lost => match ended_later {
                true => recorded,
                false => Err(error),
            },
            released => recorded.and(released),
        }
    }
}

impl<G: Guard> fmt::Debug for Run<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("record", &self.record).field("guard", &self.guard).finish_non_exhaustive()
    }
}
