//! [`RowDecoder`]: derives leases and holders from rows.

use std::time::Duration;

use lock_core::{Claim, Contention, FencingToken, HeldBy, Lease, Result, Retention};
use lock_sql::{Answer, KnownRealm, Obstacle};
use sqlx::mysql::MySqlRow;

use crate::client::reply::Reply;
use crate::layout::record::{Row, text};

/// Derives leases and holders from rows, with the realm that is read in the same statement.
#[derive(Debug)]
pub(crate) struct RowDecoder {
    pub(crate) realm: KnownRealm,
    /// The server keeps every commit, also through a power loss.
    pub(crate) retains_all: bool,
}

impl RowDecoder {
    /// Decodes the rows of a reply. It skips a bare meta row, which means that the name has no row.
    pub(crate) fn rows(&self, reply: &Reply) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for row in reply.rows() {
            rows.extend(self.read(row).ok_or_else(|| reply.unexpected())?);
        }
        Ok(rows)
    }

    pub(super) fn read(&self, row: &MySqlRow) -> Option<Option<Row>> {
        self.realm.update(text(row, "realm")??);
        Row::read(row)
    }

    /// The lease of this claim with this token.
    pub(crate) fn lease(&self, claim: &Claim, token: u64) -> Lease {
        // A server that may have lost leases gets no vote in a quorum, whatever its uptime, because another server may
        // have replaced it.
        let retention = if self.retains_all { Retention::Complete } else { Retention::Since(Duration::ZERO) };
        Lease::new(claim.ttl(), Some(self.token(token)), retention)
    }

    /// Returns a refusal that names the blocking holder.
    pub(crate) fn held(&self, row: &Row) -> Answer {
        Answer::Held(Obstacle::Lease, Contention::new(self.held_by(row), row.remaining))
    }

    pub(crate) fn token(&self, number: u64) -> FencingToken {
        FencingToken::new(self.realm.current(), number)
    }

    /// Describes the holder, including its token.
    pub(crate) fn held_by(&self, row: &Row) -> HeldBy {
        let mut by = row.held_by();
        by.token = Some(self.token(row.token));
        by
    }
}

/// The retry interval for a locked row, where no lease says how long to wait.
const ROW_LOCKED_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the refusal for a locked row. The other transaction is about to be granted the name, or is fenced by its
/// last lease.
pub(crate) fn row_locked() -> Answer {
    Answer::Held(Obstacle::Unannounced, Contention::new(HeldBy::default(), ROW_LOCKED_RETRY_INTERVAL))
}
