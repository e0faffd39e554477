//! Requests of shares, and of locks where shares are in the way.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{Attempt, Claim, Contention, Result};

use super::observed::ObservedShares;
use crate::description::Description;
use crate::error;
use crate::row::to_micros;
use crate::row_decoder::Obstacle;
use crate::statement::Value;
use crate::store::PostgresStore;

/// Interval at which a claim that waits for sharers asks again, and extends its mark, which lasts
/// twice as long.
const MARK_INTERVAL: Duration = Duration::from_secs(1);

/// State of a claim that waits.
#[derive(Debug, Default)]
struct ClaimState {
    /// It may have left a mark that keeps sharers out.
    may_have_mark: AtomicBool,
}

/// True if this claim may have left a mark.
pub(crate) fn may_have_mark(claim: &Claim) -> bool {
    // Only a claim that waits leaves one.
    claim.queues() && claim.store_state(ClaimState::default).may_have_mark.load(Ordering::Acquire)
}

impl PostgresStore {
    /// Requests once what the claim asks for. `None`: another transaction is changing the name.
    pub(crate) async fn request_once(&self, claim: &Claim) -> Result<Option<Attempt>> {
        let is_lock = Home::of(claim)[0] == Home::Name;
        let attempt = match is_lock {
            false => self.batcher.request_share(claim).await?,
            // Its mark goes with the grant.
            true if may_have_mark(claim) => self.take_over(claim).await?,
            true => match self.batcher.request(claim).await? {
                Some(Attempt::Held(held)) if Obstacle::of(&held) == Obstacle::Shares => self.take_over(claim).await?,
                attempt => attempt,
            },
        };
        match attempt {
            Some(Attempt::Held(held)) if claim.queues() && claim.share().is_exclusive() => {
                self.leave_mark(claim, held).await.map(|held| Some(Attempt::Held(held)))
            }
            Some(Attempt::Granted(lease)) => {
                if claim.value().is_some() {
                    self.announce(claim).await;
                }
                Ok(Some(Attempt::Granted(lease)))
            }
            attempt => Ok(attempt),
        }
    }

    /// Tells observers of a new holder that publishes a value. If it fails, they see it when they
    /// look again.
    async fn announce(&self, claim: &Claim) {
        let channel = Value::text(self.database.config().table.channel());
        let values = [Value::text(claim.name()), Value::text(claim.holder()), channel];
        if let Err(failed) = self.database.run(&self.statements.announce, &values).await {
            let error = failed.error;
            tracing::debug!(target: "leasehold", store = "postgres", %error, "could not notify observers of a new holder");
        }
    }

    /// Requests a lock whose name has, or had, shares.
    async fn take_over(&self, claim: &Claim) -> Result<Option<Attempt>> {
        let statement = &self.statements.grants.take_over;
        let values = [
            Value::text(claim.name()),
            Value::text(claim.holder()),
            Value::Number(to_micros(claim.ttl())),
            Value::Text(Description::of(claim)),
        ];
        let reply = self.database.run(statement, &values).await?;
        let observed = ObservedShares::read(&self.decoder, &reply, 1);
        let observed = observed.ok_or_else(|| error::unexpected_reply(&reply.server, statement.action))?;
        Ok(observed.attempt(&self.decoder, 0, claim))
    }

    /// Leaves or extends the mark of a claim that waits, if sharers are in its way.
    async fn leave_mark(&self, claim: &Claim, mut held: Contention) -> Result<Contention> {
        if held.by.share.is_exclusive() {
            return Ok(held);
        }
        // First, since the answer may be lost.
        claim.store_state(ClaimState::default).may_have_mark.store(true, Ordering::Release);
        let lasts = Value::Number(to_micros(2 * MARK_INTERVAL));
        let values = [Value::Text(row_name_of(claim)), Value::text(claim.holder()), lasts];
        self.database.run(&self.statements.grants.mark, &values).await?;
        held.retry_after = held.retry_after.min(MARK_INTERVAL);
        Ok(held)
    }
}
