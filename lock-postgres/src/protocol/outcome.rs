//! [`RowDecoder`]: derives the outcome of a request from a row.

use std::time::Duration;

use lock_core::{Claim, Contention, FencingToken, Lease, Result, Retention};
use lock_sql::{Answer, Obstacle, unknown_waiter};
use sqlx::postgres::PgRow;

use crate::client::reply::Reply;
use crate::layout::record::Row;
use crate::protocol::realm::RealmCache;

/// Derives the outcome of a request from a row.
#[derive(Debug)]
pub(crate) struct RowDecoder {
    pub(crate) realm: RealmCache,
    /// The server keeps every commit, also through a power loss.
    pub(crate) retains_all: bool,
    /// The retry interval for an obstacle whose end cannot be awaited.
    pub(crate) poll_interval: Duration,
}

/// The row of a name or share, after a claim was granted or not.
#[derive(Debug)]
pub(crate) struct ObservedRow {
    pub(crate) granted: bool,
    /// The name has waiters, which the claim may not pass.
    pub(crate) is_reserved: bool,
    pub(crate) row: Row,
    token: FencingToken,
}

impl RowDecoder {
    /// Decodes a row of the reply to a request.
    pub(crate) fn decode(&self, reply: &Reply, row: &PgRow) -> Result<ObservedRow> {
        let verdict: Option<bool> = reply.get(row, "granted")?;
        let granted = verdict == Some(true);
        let is_reserved = verdict.is_none();
        let row = Row::read(row).ok_or_else(|| reply.unexpected())?;
        Ok(ObservedRow { granted, is_reserved, token: self.realm.token(reply, &row.realm, row.token), row })
    }

    /// The outcome for this claim.
    pub(crate) fn answer(&self, claim: &Claim, seen: &ObservedRow) -> Answer {
        let row = &seen.row;
        let is_own = row.holder == Some(claim.holder());
        if seen.granted && is_own {
            return Answer::Granted(self.lease(claim, seen));
        }
        if row.is_shared() {
            return self.held(seen, Obstacle::Shares);
        }
        if is_own || row.holder.is_none() || row.remaining.is_zero() {
            return if seen.is_reserved && !is_own { Answer::Reserved } else { Answer::Busy };
        }
        self.held(seen, Obstacle::Lease)
    }

    /// The lease that this claim was granted.
    pub(crate) fn lease(&self, claim: &Claim, seen: &ObservedRow) -> Lease {
        let retention = if self.retains_all { Retention::Complete } else { Retention::Since(seen.row.up) };
        Lease::new(claim.ttl(), Some(seen.token.clone()), retention)
    }

    /// Returns a refusal that names the blocking holder.
    pub(crate) fn held(&self, seen: &ObservedRow, obstacle: Obstacle) -> Answer {
        let is_end_announced = obstacle != Obstacle::Unannounced && !seen.row.is_shared();
        let retry_after =
            if is_end_announced { seen.row.remaining } else { seen.row.remaining.min(self.poll_interval) };
        // A mark belongs to a waiter, which holds nothing.
        let is_mark = obstacle == Obstacle::Unannounced || seen.row.token == 0;
        let mut by = if is_mark { unknown_waiter() } else { seen.row.held_by() };
        by.token = if by.holder.is_some() { Some(seen.token.clone()) } else { None };
        Answer::Held(obstacle, Contention::new(by, retry_after))
    }
}
