//! [`RowDecoder`]: derives leases and holders from rows.

use std::sync::Mutex;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Attempt, Claim, Contention, FencingToken, HeldBy, Lease, Realm, Result, Retention};
use sqlx::mysql::MySqlRow;

use crate::error;
use crate::reply::{Reply, text};
use crate::row::Row;

/// Derives leases and holders from rows, with the realm that is read in the same statement.
#[derive(Debug)]
pub(crate) struct RowDecoder {
    /// The realm as it was read last.
    realm: Mutex<Realm>,
    /// The server keeps every commit, also through a power loss.
    retains_all: bool,
}

impl RowDecoder {
    pub(crate) fn new(realm: Realm, retains_all: bool) -> RowDecoder {
        RowDecoder { realm: Mutex::new(realm), retains_all }
    }

    /// The realm as it was read last.
    pub(crate) fn realm(&self) -> Realm {
        locked(&self.realm).clone()
    }

    pub(crate) fn set_realm(&self, realm: Realm) {
        *locked(&self.realm) = realm;
    }

    /// The rows of a reply. A row of the table of one row alone, which says that a name has none,
    /// is left out.
    pub(crate) fn rows(&self, reply: &Reply, action: &str) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        for row in reply.rows() {
            rows.extend(self.read(row).ok_or_else(|| error::unexpected_reply(&reply.server, action))?);
        }
        Ok(rows)
    }

    fn read(&self, row: &MySqlRow) -> Option<Option<Row>> {
        self.update(text(row, "realm")??);
        Row::read(row)
    }

    fn update(&self, text: &str) {
        let mut known = locked(&self.realm);
        if known.as_str() != text {
            *known = Realm::new(text);
        }
    }

    /// The lease of this claim with this token.
    pub(crate) fn lease(&self, claim: &Claim, token: u64) -> Lease {
        // A server that may have forgotten leases has no vote, however long it has been up: it may
        // be another one by now.
        let retention = if self.retains_all { Retention::Complete } else { Retention::Since(Duration::ZERO) };
        Lease::new(claim.ttl(), Some(self.token(token)), retention)
    }

    /// The answer that this holder is in the way.
    pub(crate) fn held(&self, row: &Row) -> Attempt {
        Attempt::Held(Contention::new(self.held_by(row), row.remaining))
    }

    pub(crate) fn token(&self, number: u64) -> FencingToken {
        FencingToken::new(self.realm(), number)
    }

    /// The holder, for people.
    pub(crate) fn held_by(&self, row: &Row) -> HeldBy {
        let mut by = row.held_by();
        by.token = Some(self.token(row.token));
        by
    }
}

/// Retry interval where another transaction keeps a row locked: no lease says how long.
const ROW_LOCKED_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The answer that another transaction keeps a row locked: it is about to be granted the name, or is
/// fenced by the last lease of it.
pub(crate) fn busy() -> Attempt {
    Attempt::Held(Contention::new(HeldBy::default(), ROW_LOCKED_RETRY_INTERVAL))
}
