//! Releasing leases, wherever they are.

use std::time::Duration;

use lock_core::kit::sql::Home;
use lock_core::{Claim, Holder, ReleaseOutcome, Result};
use sqlx::Row as _;

use crate::error;
use crate::row::{to_micros, token_limit};
use crate::shares::may_have_mark;
use crate::statement::Value;
use crate::store::PostgresStore;

impl PostgresStore {
    /// Releases the lease of this claim, and removes its mark.
    pub(crate) async fn release_claim(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let homes = Home::of(claim);
        for home in homes {
            let outcome = match home {
                Home::Name if linger.is_zero() => self.batcher.release(claim).await?,
                Home::Name => self.release_lingering(claim, linger).await?,
                Home::Share => self.batcher.release_share(claim, linger).await?,
            };
            if outcome == ReleaseOutcome::Held {
                return Ok(outcome);
            }
        }
        // A grant removes the mark; whoever gives up still has it.
        if !homes.contains(&Home::Share) && may_have_mark(claim) {
            self.batcher.release_share(claim, Duration::ZERO).await?;
        }
        Ok(ReleaseOutcome::NotHeld)
    }

    /// Releases a lock whose name stays blocked for a while.
    async fn release_lingering(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let values = [
            Value::text(claim.name()),
            Value::text(claim.holder()),
            Value::text(self.database.config().table.channel()),
            Value::Number(to_micros(linger)),
            Value::text(Holder::fresh()),
            Value::Number(token_limit(claim)),
        ];
        let statement = &self.statements.release_lingering;
        let reply = self.database.run(statement, &values).await?;
        let Some(row) = reply.rows.first() else {
            // If it was sent twice, the first time may have released it.
            return match reply.was_resent {
                true => Err(error::in_doubt(&reply.server, statement.action)),
                false => Ok(ReleaseOutcome::NotHeld),
            };
        };
        match row.try_get("held").map_err(|_| error::unexpected_reply(&reply.server, statement.action))? {
            true => Ok(ReleaseOutcome::Held),
            false => Ok(ReleaseOutcome::NotHeld),
        }
    }
}
