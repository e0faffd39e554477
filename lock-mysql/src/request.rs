//! Requests of locks.

use std::time::Duration;

use lock_core::kit::Submission;
use lock_core::kit::sql::Home;
use lock_core::{Attempt, Claim, Effect, Error, ErrorKind, HandOver, Lease, Result, Share, async_trait};

use crate::claim_state::ClaimState;
use crate::description::{Description, value_of};
use crate::message::Outcome;
use crate::reply::Reply;
use crate::row::{Row, State, to_micros};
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
        values.extend([from.holder().into(), Value::token_of(from)]);
        match self.database.try_run(self.statements.hand_over.with(&values)).await? {
            Outcome::Done(reply) => self.granted(&reply, to).await,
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
        for tried in 1..=MAX_REQUESTS {
            // Only the request of a share tells a fenced transaction from a lost race.
            let is_last = tried == MAX_REQUESTS;
            let attempt = match begins_with_shares || is_last {
                true => self.request_share(claim, is_last).await?,
                false => self.request_lock(claim).await?,
            };
            if let Some(attempt) = attempt {
                return Ok(attempt);
            }
            tokio::time::sleep(Duration::from_millis(tried - 1)).await;
        }
        let text = format!("mysql: \"{}\" changed during each of {MAX_REQUESTS} requests; try again", claim.name());
        Err(Error::refused(ErrorKind::Unavailable, text))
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
        let Some(row) = self.look(claim).await? else {
            let attempt = self.grant_lock(&self.statements.insert_and_request, claim).await;
            self.pruner.maybe_prune(&self.database, 1).await;
            return attempt;
        };
        if row.state == State::Shared {
            return self.request_share(claim, false).await;
        }
        // Otherwise it was released since, its fence row is locked, or the realm has changed.
        let is_in_the_way = row.is_taken() && !row.is_held_by(claim.holder());
        Ok(is_in_the_way.then(|| self.decoder.held(&row)))
    }

    /// Reads the row of the claim's name.
    async fn look(&self, claim: &Claim) -> Result<Option<Row>> {
        let look = &self.statements.look;
        let reply = self.database.run(look.with(&[row_name_of(claim)])).await?;
        Ok(self.decoder.rows(&reply, look.action)?.pop())
    }

    /// Runs a statement that grants a lock, if it can. The last of its results says whether it did.
    async fn grant_lock(&self, statement: &Statement, claim: &Claim) -> Result<Option<Attempt>> {
        let reply = match self.database.try_run(statement.with(&self.values_of(claim))).await? {
            Outcome::Done(reply) => reply,
            Outcome::RowLocked(error) => return self.blocked(error).await.map(Some),
        };
        Ok(self.granted(&reply, claim).await?.map(Attempt::Granted))
    }

    /// The answer to a request that waited too long for a lock in the server. The name counts as held only
    /// if the server works otherwise: a commit that hangs, or a locked table, says nothing about holders.
    pub(crate) async fn blocked(&self, error: Error) -> Result<Attempt> {
        self.database.run(self.statements.commit_probe.with(&[])).await.map(|_| busy()).map_err(|_| error)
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
    async fn granted(&self, reply: &Reply, claim: &Claim) -> Result<Option<Lease>> {
        let Some(result) = reply.results.last().filter(|result| result.affected == 1) else { return Ok(None) };
        if result.last_insert_id != 0 {
            return Ok(Some(self.decoder.lease(claim, result.last_insert_id)));
        }
        // Tokens start at 1. The server resets the reported value after each statement of a trigger.
        let row = self.look(claim).await.map_err(|error| {
            let text = format!("{}: the token of \"{}\" could not be read after its grant", reply.server, claim.name());
            Error::new(error.kind(), Effect::Unknown, text).with_source(error)
        })?;
        Ok(row.filter(|row| row.is_held_by(claim.holder())).map(|row| self.decoder.lease(claim, row.token)))
    }
}
