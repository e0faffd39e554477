//! Lease rows: the values that statements write, and the columns that they return.

use std::time::Duration;

use lock_core::{Claim, HeldBy, Holder, LockName, Share};
use lock_sql::{Description, MAX_MICROS, name_of_row, row_name_of};
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::layout::statement::Value;

/// The row of one name or share, as a statement returned it.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) holder: Option<Holder>,
    pub(crate) token: u64,
    /// The holder's [`Description`], as JSON.
    info: Option<String>,
    /// The lease has no holder, but still blocks the name.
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

    /// Returns true for the row of a shared name, whose holders are in the shares table.
    pub(crate) fn is_shared(&self) -> bool {
        self.remaining > Duration::from_micros(MAX_MICROS)
    }

    /// As [`Row::read`], with the name of the lock or semaphore.
    pub(crate) fn named(row: &PgRow) -> Option<(LockName, Row)> {
        let name: String = row.try_get("name").ok()?;
        Some((name_of_row(&name)?, Row::read(row)?))
    }

    /// Describes the holder. The caller adds the token, which needs the realm.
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
        // An invalid description is ignored, and the lease is reported as a plain lock.
        let description = self.info.as_ref().and_then(|info| serde_json::from_str::<Description>(info).ok());
        if let Some(description) = description {
            by.share = description.share;
            by.value = if self.vacant { None } else { description.value() };
            by.info = Some(description.info);
        }
        by
    }
}

fn micros(micros: i64) -> Duration {
    Duration::from_micros(u64::try_from(micros).unwrap_or(0))
}

/// The greatest token of a lease that this claim may end.
pub(crate) fn token_limit(claim: &Claim) -> i64 {
    claim.token().and_then(|token| i64::try_from(token).ok()).unwrap_or(i64::MAX)
}

/// The columns returned for every lease or share row. Times are in microseconds. `extract` would compute them as
/// decimals, at several times the cost.
macro_rules! row_columns {
    () => {
        "l.holder, l.token, l.info, l.revoked,
         (date_part('epoch', clock_timestamp() - l.since) * 1000000)::bigint as held_for,
         (date_part('epoch', l.expires_at - clock_timestamp()) * 1000000)::bigint as remaining,
         m.realm, (date_part('epoch', clock_timestamp() - pg_postmaster_start_time()) * 1000000)::bigint as up"
    };
}

pub(crate) use row_columns;

/// The placeholder holder in the row of a name that readers share.
pub(crate) const READERS: &str = "00000000000000000000000000000000";

/// A time as a `bigint` of microseconds.
pub(crate) fn to_micros(time: Duration) -> i64 {
    lock_sql::to_micros(time).cast_signed()
}

/// The name, holder, TTL and description of a claim for a lock.
pub(crate) fn claim_values(claim: &Claim) -> [Value; 4] {
    [
        Value::text(claim.name()),
        claim.holder().into(),
        Value::Number(to_micros(claim.ttl())),
        Description::of(claim).into(),
    ]
}

/// The row names and holders of these claims, as arrays.
pub(crate) fn lease_keys<'a>(claims: impl Iterator<Item = &'a Claim>) -> [Value; 2] {
    let (names, holders) = claims.map(|claim| (row_name_of(claim), claim.holder().to_string())).unzip();
    [Value::Texts(names), Value::Texts(holders)]
}

/// Like [`claim_values`], as arrays.
pub(crate) fn batch_values<'a>(
    claims: impl Iterator<Item = &'a Claim> + Clone,
    describe: fn(&Claim) -> String,
) -> Vec<Value> {
    let [names, holders] = lease_keys(claims.clone());
    let (ttls, descriptions) = claims.map(|claim| (to_micros(claim.ttl()), describe(claim))).unzip();
    vec![names, holders, Value::Numbers(ttls), Value::Texts(descriptions)]
}
