//! [`Row`]: the row of one name.

use std::time::Duration;

use lock_core::kit::sql::name_of_row;
use lock_core::{Claim, HeldBy, Holder, LockName, Share};
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::description::Description;

/// The row of one name or share, as a statement returned it.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) holder: Option<Holder>,
    pub(crate) token: u64,
    /// The [`Description`], which only people are shown.
    info: Option<String>,
    /// Nobody has it any more, and it stays blocked.
    pub(crate) vacant: bool,
    held_for: Duration,
    /// Zero if the lease has ended.
    pub(crate) remaining: Duration,
    pub(crate) realm: String,
    /// Time since the server's start.
    pub(crate) up: Duration,
}

impl Row {
    /// Decodes the columns that every statement returns; `None` if they are corrupt.
    pub(crate) fn read(row: &PgRow) -> Option<Row> {
        let holder: Option<String> = row.try_get("holder").ok()?;
        let micros = |name: &str| Some(micros(row.try_get::<Option<i64>, _>(name).ok()?.unwrap_or_default()));
        Some(Row {
            holder: holder.map(|holder| holder.parse()).transpose().ok()?,
            token: u64::try_from(row.try_get::<i64, _>("token").ok()?).ok()?,
            info: row.try_get("info").ok()?,
            vacant: row.try_get("revoked").ok()?,
            held_for: micros("held_for")?,
            remaining: micros("remaining")?,
            realm: row.try_get("realm").ok()?,
            up: micros("up")?,
        })
    }

    /// True if it is the row of a name that sharers have. Their own rows say who they are.
    pub(crate) fn is_shared(&self) -> bool {
        self.remaining > Duration::from_micros(MAX_MICROS.unsigned_abs())
    }

    /// As [`Row::read`], with the name of the lock or semaphore.
    pub(crate) fn named(row: &PgRow) -> Option<(LockName, Row)> {
        let name: String = row.try_get("name").ok()?;
        Some((name_of_row(&name)?, Row::read(row)?))
    }

    /// The holder, for people. The caller, who knows the realm, adds the token.
    pub(crate) fn held_by(&self) -> HeldBy {
        let mut by = HeldBy::default();
        if self.is_shared() {
            by.share = Share::Read;
            return by;
        }
        by.holder = self.holder;
        by.held_for = Some(self.held_for);
        by.remaining = Some(self.remaining);
        by.vacant = self.vacant;
        // One that cannot be parsed is left out, and the holder taken for that of a plain lock.
        let description = self.info.as_ref().and_then(|info| serde_json::from_str::<Description>(info).ok());
        if let Some(description) = description {
            by.share = description.share;
            by.value = description.value().filter(|_| !self.vacant);
            by.info = Some(description.info);
        }
        by
    }
}

fn micros(micros: i64) -> Duration {
    Duration::from_micros(u64::try_from(micros).unwrap_or(0))
}

/// The pauses between attempts to change a row that another transaction has locked: a second in all.
/// Nobody waits for a row in the server, who would keep others from the connection meanwhile.
pub(crate) fn locked_row_pauses() -> impl Iterator<Item = Duration> + Send {
    (1..=20).map(|tried| Duration::from_millis(5 * tried))
}

/// The greatest token of a lease that this claim may end.
pub(crate) fn token_limit(claim: &Claim) -> i64 {
    claim.token().and_then(|token| i64::try_from(token).ok()).unwrap_or(i64::MAX)
}

/// The longest lease, of a thousand years.
const MAX_MICROS: i64 = 1_000 * 366 * 86_400 * 1_000_000;

/// A time in microseconds, the unit of the table: at least one, and at most that of the longest
/// lease.
pub(crate) fn to_micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(MAX_MICROS).clamp(1, MAX_MICROS)
}
