//! [`RowDecoder`]: derives the outcome of a request from a row.

use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, FencingToken, HeldBy, Lease, Result, Retention};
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
    /// Waiters are notified of releases.
    pub(crate) notifies: bool,
    /// Poll interval of waiters that are not notified.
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

/// What is in the way of a claim. [`Contention::version`] carries it to the wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The lease of a whole name. Its release notifies those who have registered.
    Lease = 0,
    /// Shares, which do the same.
    Shares = lock_sql::BLOCKED_BY_SHARES as isize,
    /// Something whose end nobody announces.
    Unannounced,
}

impl Obstacle {
    /// The obstacle that was found.
    pub(crate) fn of(held: &Contention) -> Obstacle {
        let all = [Obstacle::Lease, Obstacle::Shares];
        all.into_iter().find(|obstacle| *obstacle as u64 == held.version).unwrap_or(Obstacle::Unannounced)
    }
}

impl RowDecoder {
    /// Decodes a row of the reply to a request.
    pub(crate) fn decode(&self, reply: &Reply, row: &PgRow) -> Result<ObservedRow> {
        let granted: Option<bool> = reply.get(row, "granted")?;
        let (granted, is_reserved) = (granted == Some(true), granted.is_none());
        let row = Row::read(row).ok_or_else(|| reply.unexpected())?;
        Ok(ObservedRow { granted, is_reserved, token: self.realm.token(reply, &row.realm, row.token), row })
    }

    /// The outcome for this claim; `None` if another transaction is changing the row.
    pub(crate) fn attempt(&self, claim: &Claim, seen: &ObservedRow) -> Option<Attempt> {
        let (row, is_own) = (&seen.row, seen.row.holder == Some(claim.holder()));
        if seen.granted && is_own {
            return Some(Attempt::Granted(self.lease(claim, seen)));
        }
        if row.is_shared() {
            return Some(self.held(seen, Obstacle::Shares));
        }
        if is_own || row.holder.is_none() || row.remaining.is_zero() {
            return (seen.is_reserved && !is_own).then(lock_sql::reserved);
        }
        Some(self.held(seen, Obstacle::Lease))
    }

    /// The lease that this claim was granted.
    pub(crate) fn lease(&self, claim: &Claim, seen: &ObservedRow) -> Lease {
        let retention = if self.retains_all { Retention::Complete } else { Retention::Since(seen.row.up) };
        Lease::new(claim.ttl(), Some(seen.token.clone()), retention)
    }

    /// The answer that this holder is in the way.
    pub(crate) fn held(&self, seen: &ObservedRow, obstacle: Obstacle) -> Attempt {
        let is_announced = self.notifies && obstacle != Obstacle::Unannounced;
        let retry_after = match is_announced && !seen.row.is_shared() {
            true => seen.row.remaining,
            false => seen.row.remaining.min(self.poll_interval),
        };
        let mut by = HeldBy::default();
        // A mark is of a claim that holds nothing.
        if seen.row.token > 0 {
            by = seen.row.held_by();
            by.token = Some(seen.token.clone()).filter(|_| by.holder.is_some());
        }
        Attempt::Held(Contention::new(by, retry_after).with_version(obstacle as u64))
    }
}
