//! Carrying over the run records, the pauses and the mark of one name.

use super::carry_over::Pass;
use super::report::Outcome;
use super::runs::{MAX_COPY_ATTEMPTS, merge};
use super::sides::Side;
use crate::client::jobs::format;
use crate::types::{LockName, Result, Space};

impl Pass<'_> {
    pub(super) async fn carry_records(&self, name: &LockName) -> Result<Outcome> {
        if self.moving.stores[self.to].run_store().is_none() {
            return self.check_for_loss(name).await;
        }
        for _ in 0..MAX_COPY_ATTEMPTS {
            if let Some(outcome) = self.try_carry_records(name).await? {
                return Ok(outcome);
            }
        }
        Ok(Outcome::Pending("its run records kept changing; try again".to_owned()))
    }

    /// The outcome for a target that keeps no records: whatever the source has is lost.
    async fn check_for_loss(&self, name: &LockName) -> Result<Outcome> {
        let stored = self.moving.runs_of(self.from)?.read_runs(name).await?;
        let contents = format::decode_stored(name, stored.as_ref())?;
        if contents.is_empty() {
            return Ok(Outcome::Same);
        }
        let target = self.to.subject();
        Ok(Outcome::Lost(format!("the {target} cannot keep its run records or abandonment mark")))
    }

    /// Returns `None` if a text has changed during the attempt.
    async fn try_carry_records(&self, name: &LockName) -> Result<Option<Outcome>> {
        let moving = self.moving;
        let texts = moving.read_texts(name).await?;
        let mut merged = merge(name, &texts)?;
        if merged.has_local_mark() {
            let holders = moving.holders(name, Space::Locks).await?;
            merged.share_abandoned_mark(&holders);
            // Its holder may have released the lock since the first read.
            if moving.read_texts(name).await? != texts {
                return Ok(None);
            }
        }

        // Even if the target is complete, a write may be needed to update the source or the counts of changes.
        if self.may_copy && !merged.is_settled() {
            let is_written = moving.write_merged(name, None, &texts, &merged, merged.contents()).await?;
            if !is_written {
                return Ok(None);
            }
        }
        let was_complete = match self.to {
            Side::Old => merged.is_complete_in_old(),
            Side::New => merged.is_complete_in_new(),
        };
        if was_complete {
            return Ok(Some(Outcome::Same));
        }
        if self.may_copy && !merged.has_local_mark() {
            return Ok(Some(Outcome::Copied));
        }

        // A writer may have been between the two stores, or the records were copied just now without the mark.
        if moving.read_texts(name).await? != texts {
            return Ok(None);
        }
        let target = self.to.subject();
        let why = if merged.has_local_mark() {
            format!("the {target} lacks the mark of a running holder; wait for it to end")
        } else {
            format!("its run records or mark have not been copied to the {target}")
        };
        Ok(Some(Outcome::Pending(why)))
    }
}
