//! Requests of locks.

use std::time::Duration;

use lock_core::kit::Submission;
use lock_core::kit::sql::Home;
use lock_core::{Attempt, Claim, Effect, Error, ErrorKind, HandOver, Lease, Result, Share, async_trait};

use crate::claim_state::ClaimState;
use crate::description::{Description, value_of};
use crate::message::Outcome;
use crate::reply::Reply;
use crate::row::{State, to_micros};
use crate::row_decoder::busy;
use crate::row_name::row_name_of;
use crate::statement::{Statement, Value};
use crate::store::MySqlStore;

/// Maximum number of immediate requests while others change the name.
const MAX_REQUESTS: u64 = 6;

#[async_trait]
impl HandOver for MySqlStore {
    async fn pass(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        let mut values = self.values_of(to).to_vec();
        values.push(from.holder().into());
        match self.database.try_run(self.statements.hand_over.with(&values)).await? {
            Outcome::Done(reply) => self.granted(&reply, to),
            // Of a transaction that the lease fences.
            Outcome::RowLocked(_) => Ok(None),
        }
    }
}

impl MySqlStore {
    /// Requests what the claim asks for.
    pub(crate) async fn request_claim(&self, claim: &Claim) -> Result<Attempt> {
        // Nearly all that ask for a lock find it without shares, and a writer comes among readers.
        let is_writer = claim.share() == Share::Write;
        let begins_with_shares = is_writer || Home::of(claim)[0] == Home::Share || ClaimState::may_have_mark(claim);
        for tried in 0..MAX_REQUESTS {
            let attempt = match begins_with_shares {
                true => self.request_share(claim).await?,
                false => self.request_lock(claim).await?,
            };
            if let Some(attempt) = attempt {
                return Ok(attempt);
            }
            tokio::time::sleep(Duration::from_millis(tried)).await;
        }
        Ok(busy())
    }

    /// Requests a lock once. `None`: others have just changed the name.
    async fn request_lock(&self, claim: &Claim) -> Result<Option<Attempt>> {
        let permit = match self.batcher.request(claim).await? {
            Submission::Alone(permit) => Some(permit),
            Submission::Batched(Some(attempt)) => return Ok(Some(attempt)),
            Submission::Batched(None) => None,
        };
        if let Some(attempt) = self.grant_lock(&self.statements.request, claim).await? {
            return Ok(Some(attempt));
        }
        drop(permit);
        let look = &self.statements.look;
        let reply = self.database.run(look.with(&[row_name_of(claim)])).await?;
        let Some(row) = self.decoder.rows(&reply, look.action)?.pop() else {
            let attempt = self.grant_lock(&self.statements.insert_and_request, claim).await;
            self.pruner.maybe_prune(&self.database, 1).await;
            return attempt;
        };
        if row.state == State::Shared {
            return self.request_share(claim).await;
        }
        // Otherwise it was released since, or the realm is another one since the last look.
        let is_in_the_way = row.is_taken() && !row.is_held_by(claim.holder());
        Ok(is_in_the_way.then(|| self.decoder.held(&row)))
    }

    /// Runs a statement that grants a lock, if it can. The last of its results says whether it did.
    async fn grant_lock(&self, statement: &Statement, claim: &Claim) -> Result<Option<Attempt>> {
        let reply = match self.database.try_run(statement.with(&self.values_of(claim))).await? {
            Outcome::Done(reply) => reply,
            Outcome::RowLocked(_) => return Ok(Some(busy())),
        };
        Ok(self.granted(&reply, claim)?.map(Attempt::Granted))
    }

    /// The values of a statement that grants a lock to this claim.
    fn values_of(&self, claim: &Claim) -> [Value; 6] {
        [
            row_name_of(claim),
            claim.holder().into(),
            Value::Number(to_micros(claim.ttl())),
            Description::of(claim, claim.share()),
            value_of(claim),
            Value::text(self.decoder.realm()),
        ]
    }

    /// The lease that a statement granted, if it did.
    fn granted(&self, reply: &Reply, claim: &Claim) -> Result<Option<Lease>> {
        let Some(result) = reply.results.last().filter(|result| result.affected == 1) else { return Ok(None) };
        // Tokens start at 1. The server resets the reported value after each statement of a trigger.
        if result.last_insert_id == 0 {
            let text = format!(
                "{}: the server granted \"{}\" without reporting its token; drop the triggers on the lease table",
                reply.server,
                claim.name()
            );
            return Err(Error::new(ErrorKind::InvalidConfig, Effect::Unknown, text));
        }
        Ok(Some(self.decoder.lease(claim, result.last_insert_id)))
    }
}
