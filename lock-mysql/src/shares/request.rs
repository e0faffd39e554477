//! Requests of shares, and of locks where shares are in the way.

use std::time::Duration;

use lock_core::kit::sql::Home;
use lock_core::{Attempt, Claim, Contention, HeldBy, Result};

use crate::claim_state::ClaimState;
use crate::description::{Description, value_of};
use crate::message::Outcome;
use crate::reply::{Reply, number, text};
use crate::row::{Row, to_micros};
use crate::row_decoder::busy;
use crate::row_name::row_name_of;
use crate::statement::Value;
use crate::store::MySqlStore;

/// Interval at which a claim that waits for sharers asks again, and extends its mark, which lasts
/// twice as long.
const MARK_INTERVAL: Duration = Duration::from_secs(1);

/// The rows of a name after a claim was granted it, or not.
#[derive(Default)]
pub(super) struct Standing {
    name: Option<Row>,
    /// The share of the claim.
    own: Option<Row>,
    /// The share that ends first among the others.
    other: Option<Row>,
    /// Time for which the mark of another claim lasts.
    marked: Duration,
    /// Only a fenced transaction of the last holder prevented the grant.
    is_fenced: bool,
}

impl Standing {
    /// The token of the claim, if it has the whole name.
    pub(super) fn whole_token(&self, claim: &Claim) -> Option<u64> {
        self.name.as_ref().filter(|row| row.is_held_by(claim.holder())).map(|row| row.token)
    }

    /// The token of the claim, if it has a share.
    pub(super) fn share_token(&self) -> Option<u64> {
        self.own.as_ref().map(|row| row.token)
    }

    /// True if a share that has ended is in the way, and its row is to be removed.
    pub(super) fn has_ended_share(&self) -> bool {
        self.other.as_ref().is_some_and(|row| row.remaining.is_zero())
    }
}

impl MySqlStore {
    /// Requests a share, or a lock whose name has or had shares. `None`: the name had no row, shares
    /// that have ended, or a locked fence row. If this request `is_last`, a locked fence row counts as a holder.
    pub(crate) async fn request_share(&self, claim: &Claim, is_last: bool) -> Result<Option<Attempt>> {
        let is_whole = Home::of(claim)[0] == Home::Name;
        let marks = is_whole && claim.queues();
        if marks {
            ClaimState::note_mark(claim);
        }
        let (statement, last) = match is_whole {
            true => (&self.statements.grants.take_over, if marks { to_micros(2 * MARK_INTERVAL) } else { 0 }),
            false => (&self.statements.grants.grant, claim.share().limit().into()),
        };
        let values = [
            row_name_of(claim),
            claim.holder().into(),
            Value::Number(to_micros(claim.ttl())),
            Description::of(claim, claim.share()),
            value_of(claim),
            Value::Number(last),
        ];
        let reply = match self.database.try_run(statement.with(&values)).await? {
            Outcome::Done(reply) => reply,
            // The row is busy with other grants, which may leave room for this share.
            Outcome::RowLocked(error) if !is_whole && !self.logs_statements => return Err(error),
            Outcome::RowLocked(error) => return self.blocked(error).await.map(Some),
        };
        let standing = self.standing(&reply, statement.action)?;
        // A lease that others can share must not be granted as an exclusive one.
        let is_weaker = |own: &&Row| is_whole || claim.share().is_exclusive() && !own.share().is_exclusive();
        if let Some(own) = standing.own.as_ref().filter(is_weaker) {
            return Ok(Some(self.decoder.held(own)));
        }
        if let Some(token) = standing.whole_token(claim).or(standing.share_token()) {
            if standing.has_ended_share() {
                self.pruner.remove_ended_shares(&self.database, row_name_of(claim));
            }
            return Ok(Some(Attempt::Granted(self.decoder.lease(claim, token))));
        }
        let Some(name) = &standing.name else {
            self.database.run(self.statements.insert_free.with(&values[..1])).await?;
            self.pruner.maybe_prune(&self.database, 1).await;
            return Ok(None);
        };
        if name.is_taken() {
            return Ok(Some(self.decoder.held(name)));
        }
        if standing.has_ended_share() {
            return self.remove_ended_shares(claim).await.map(|removed| (!removed).then(busy));
        }
        if standing.is_fenced {
            return Ok(is_last.then(busy));
        }
        let (by, remaining) = match &standing.other {
            // A whole name is kept by shares alone.
            Some(row) if is_whole || standing.marked.is_zero() => (self.decoder.held_by(row), row.remaining),
            // The mark of another claim, which holds nothing.
            _ => (HeldBy::default(), standing.marked),
        };
        let retry_after = if marks { remaining.min(MARK_INTERVAL) } else { remaining };
        Ok(Some(Attempt::Held(Contention::new(by, retry_after))))
    }

    /// Decodes the reply to a statement that changes who has a name.
    pub(super) fn standing(&self, reply: &Reply, action: &str) -> Result<Standing> {
        let mut standing = Standing::default();
        for (found, row) in reply.rows().zip(self.decoder.rows(reply, action)?) {
            match text(found, "role").flatten() {
                Some("name") => {
                    standing.marked = Duration::from_micros(number(found, "marked").unwrap_or(0));
                    standing.is_fenced = number(found, "fenced") == Some(1_u8);
                    standing.name = Some(row);
                }
                Some("own") => standing.own = Some(row),
                _ => standing.other = Some(row),
            }
        }
        Ok(standing)
    }

    /// Removes the shares of a name that have ended; returns false if fenced transactions keep all of them.
    pub(super) async fn remove_ended_shares(&self, claim: &Claim) -> Result<bool> {
        let step = self.statements.grants.remove_ended.with(&[row_name_of(claim)]);
        match self.database.try_run(step).await? {
            Outcome::Done(reply) => {
                let has_removed = reply.results.first().is_some_and(|deleted| deleted.affected > 0);
                Ok(has_removed || reply.rows().next().is_none())
            }
            Outcome::RowLocked(error) => self.blocked(error).await.map(|_| false),
        }
    }
}
