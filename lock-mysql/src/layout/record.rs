//! Lease rows: the values that statements write, and the columns that they return.

use std::str::FromStr;
use std::time::Duration;

use lock_core::{Claim, HeldBy, Holder, LockName, Share};
use lock_sql::{Description, name_of_row, row_name_of, to_micros};
use sqlx::Row as _;
use sqlx::mysql::MySqlRow;

use crate::layout::statement::Value;

/// The row of one name or share, as a statement returned it.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// The name of the lock or semaphore.
    pub(crate) name: LockName,
    pub(crate) state: State,
    /// The last holder.
    pub(crate) holder: Holder,
    pub(crate) token: u64,
    description: Option<Description>,
    value: Option<Vec<u8>>,
    held_for: Duration,
    /// Zero if the lease has ended.
    pub(crate) remaining: Duration,
}

/// The state of a name or share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The name has no holder.
    Free,
    /// The holder has it until the lease expires.
    Held,
    /// It has no holder, but stays blocked until it expires.
    Vacant,
    /// It may have holders in the shares table.
    Shared,
}

impl Row {
    /// Decodes the columns that every statement returns; `Some(None)` if there is no such row, and
    /// `None` if they are corrupt.
    pub(crate) fn read(row: &MySqlRow) -> Option<Option<Row>> {
        let Some(state) = text(row, "state")? else { return Some(None) };
        let micros = |column| Some(Duration::from_micros(u64::try_from(number::<i64>(row, column)?).unwrap_or(0)));
        Some(Some(Row {
            name: name_of_row(text(row, "name")??)?,
            state: State::parse(state),
            holder: holder(row)?,
            token: number(row, "token")?,
            // An invalid description is ignored, and the lease is reported as a plain lock.
            description: bytes(row, "info")?.and_then(|info| serde_json::from_slice(info).ok()),
            value: bytes(row, "value")?.map(<[u8]>::to_vec),
            held_for: micros("held_for")?,
            remaining: micros("remaining")?,
        }))
    }

    /// Returns true if the row is held or vacant, and has not expired.
    pub(crate) fn is_taken(&self) -> bool {
        matches!(self.state, State::Held | State::Vacant) && !self.remaining.is_zero()
    }

    /// True if this holder has it.
    pub(crate) fn is_held_by(&self, holder: Holder) -> bool {
        self.state == State::Held && self.holder == holder && !self.remaining.is_zero()
    }

    /// Describes the holder. The caller adds the token, which needs the realm.
    pub(crate) fn held_by(&self) -> HeldBy {
        let mut by = HeldBy::holder(self.holder);
        by.share = self.share();
        by.held_for = Some(self.held_for);
        by.remaining = Some(self.remaining);
        by.vacant = self.state == State::Vacant;
        by.info = self.description.as_ref().map(|description| description.info.clone());
        by.value = if by.vacant { None } else { self.value.clone() };
        by
    }

    pub(crate) fn share(&self) -> Share {
        self.description.as_ref().map_or(Share::Lock, |description| description.share)
    }
}

impl State {
    /// A state that only a newer version knows counts as held, here and in every statement.
    fn parse(text: &str) -> State {
        match text {
            "free" => State::Free,
            "vacant" => State::Vacant,
            "shared" => State::Shared,
            _ => State::Held,
        }
    }
}

/// The columns returned for every lease or share row `l`, joined with the meta row `m`. Times are in microseconds.
macro_rules! row_columns {
    () => {
        "m.realm, l.name, l.holder, l.state, l.token, l.info, l.value,
         timestampdiff(microsecond, l.since, utc_timestamp(6)) as held_for,
         timestampdiff(microsecond, utc_timestamp(6), l.expires_at) as remaining"
    };
}

pub(crate) use row_columns;

/// Returns a column's bytes, `Some(None)` for null, or `None` if there is no such column. The text protocol sends every
/// value as text, whatever its SQL type.
pub(crate) fn bytes<'r>(row: &'r MySqlRow, column: &str) -> Option<Option<&'r [u8]>> {
    row.try_get_unchecked(column).ok()
}

/// The text of a column, as [`bytes`].
pub(crate) fn text<'r>(row: &'r MySqlRow, column: &str) -> Option<Option<&'r str>> {
    bytes(row, column)?.map(|bytes| std::str::from_utf8(bytes).ok()).map_or(Some(None), |text| text.map(Some))
}

/// The number in a column; `None` if there is none.
pub(crate) fn number<T: FromStr>(row: &MySqlRow, column: &str) -> Option<T> {
    text(row, column)??.parse().ok()
}

/// The column `holder`; `None` if there is none.
pub(crate) fn holder(row: &MySqlRow) -> Option<Holder> {
    let bytes = bytes(row, "holder")??.try_into().ok()?;
    Some(Holder::from_u128(u128::from_be_bytes(bytes)))
}

/// Returns true if the column `name` has this row name.
pub(crate) fn has_name(row: &MySqlRow, name: &str) -> bool {
    bytes(row, "name") == Some(Some(name.as_bytes()))
}

/// The row name and holder of this claim. One holder can have several names.
pub(crate) fn lease_of(claim: &Claim) -> (String, Holder) {
    (row_name_of(claim), claim.holder())
}

/// The name, holder, TTL, description and published value of a claim.
pub(crate) fn claim_values(claim: &Claim) -> [Value; 5] {
    [
        row_name_of(claim).into(),
        claim.holder().into(),
        to_micros(claim.ttl()).into(),
        Description::with(claim, claim.share(), None).into(),
        claim.value().map_or(Value::Null, |value| Value::Bytes(value.to_vec())),
    ]
}

/// The [`claim_values`], and the sixth parameter of a statement that grants a lease.
pub(crate) fn grant_values(claim: &Claim, last: Value) -> Vec<Value> {
    claim_values(claim).into_iter().chain([last]).collect()
}

/// The name, holder and highest token of the lease that a claim may end.
pub(crate) fn lease_values(claim: &Claim) -> [Value; 3] {
    [row_name_of(claim).into(), claim.holder().into(), Value::token_of(claim)]
}
