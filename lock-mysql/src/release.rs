//! Releasing leases, wherever they are.

use std::time::Duration;

use lock_core::kit::Submission;
use lock_core::kit::sql::Home;
use lock_core::{Claim, Holder, ReleaseOutcome, Result};

use crate::claim_state::ClaimState;
use crate::message::Outcome;
use crate::row::to_micros;
use crate::row_name::row_name_of;
use crate::statement::Value;
use crate::store::MySqlStore;

impl MySqlStore {
    /// Releases the lease of this claim, and removes its mark.
    pub(crate) async fn release_claim(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let mut values = vec![row_name_of(claim), claim.holder().into(), Value::token_of(claim)];
        if !linger.is_zero() {
            values.extend([Value::Number(to_micros(linger)), Holder::fresh().into()]);
        }
        for home in Home::of(claim) {
            let is_held = match home {
                Home::Name if linger.is_zero() => self.release_lock(claim, &values).await?,
                Home::Name => self.release_name(&values).await?,
                Home::Share => self.release_share(&values).await?,
            };
            if is_held {
                return Ok(ReleaseOutcome::Held);
            }
        }
        // A grant removes the mark; whoever gives up still has it.
        if ClaimState::may_have_mark(claim) {
            self.database.run(self.statements.shares.remove_mark.with(&values)).await?;
        }
        Ok(ReleaseOutcome::NotHeld)
    }

    /// Releases a whole name, with others of the same time. Returns whether it was held.
    async fn release_lock(&self, claim: &Claim, values: &[Value]) -> Result<bool> {
        let _permit = match self.batcher.release(claim).await? {
            Submission::Alone(permit) => Some(permit),
            Submission::Batched(Some(was_held)) => return Ok(was_held),
            Submission::Batched(None) => None,
        };
        self.release_name(values).await
    }

    /// Releases a whole name; with five values it lingers. Returns whether it was held.
    async fn release_name(&self, values: &[Value]) -> Result<bool> {
        let statement = match values.len() {
            3 => &self.statements.release,
            _ => &self.statements.release_lingering,
        };
        Ok(self.database.run(statement.with(values)).await?.changed())
    }

    /// Releases a share, as [`release_name`](MySqlStore::release_name).
    async fn release_share(&self, values: &[Value]) -> Result<bool> {
        let statements = &self.statements.shares;
        if values.len() > 3 {
            return Ok(self.database.run(statements.release_lingering.with(values)).await?.changed());
        }
        match self.database.try_run(statements.release.with(values)).await? {
            Outcome::Done(reply) if reply.changed() => Ok(true),
            // It may fence a transaction, which keeps its row.
            _ => Ok(self.database.run(statements.release_fenced.with(values)).await?.changed()),
        }
    }
}
