//! Carrying over the run records and the mark of one name.

use super::SUBJECTS;
use super::carry_over::Pass;
use super::report::Outcome;
use super::runs::{MAX_COPY_ATTEMPTS, merge};
use crate::jobs::format;
use crate::types::{LockName, Result, Space};

impl Pass<'_> {
    pub(super) async fn carry_records(&self, name: &LockName) -> Result<Outcome> {
        let moving = self.moving;
        let target = SUBJECTS[self.to];
        if moving.stores[self.to].run_store().is_none() {
            let stored = moving.runs_of(self.from)?.read_runs(name).await?;
            if format::decode_stored(name, stored.as_ref())?.is_empty() {
                return Ok(Outcome::Same);
            }
            return Ok(Outcome::Lost(format!("the {target} cannot keep its run records or abandonment mark")));
        }
        for _ in 0..MAX_COPY_ATTEMPTS {
            let texts = moving.read_texts(name).await?;
            let mut merged = merge(name, &texts)?;
            if merged.has_local_mark() {
                merged.share_abandoned_mark(&moving.holders(name, Space::Locks).await?);
                // Its holder may have released the lock since the first read.
                if moving.read_texts(name).await? != texts {
                    continue;
                }
            }
            let was_complete = merged.is_complete_in(self.to);
            if self.may_copy
                && !merged.is_settled()
                && !moving.write_merged(name, None, &texts, &merged, merged.contents()).await?
            {
                continue;
            }
            if was_complete {
                return Ok(Outcome::Same);
            }
            if self.may_copy && !merged.has_local_mark() {
                return Ok(Outcome::Copied);
            }
            // A writer may have been between the two stores, or the records were copied just now without the mark.
            if moving.read_texts(name).await? == texts {
                let why = if merged.has_local_mark() {
                    format!("the {target} lacks the mark of a running holder; wait for it to end")
                } else {
                    format!("its run records or mark have not been copied to the {target}")
                };
                return Ok(Outcome::Pending(why));
            }
        }
        Ok(Outcome::Pending("its run records kept changing; try again".to_owned()))
    }
}
