//! [`Row`]: the row of one name or share.

use std::time::Duration;

use lock_core::kit::sql::name_of_row;
use lock_core::{HeldBy, Holder, LockName, Share};
use sqlx::mysql::MySqlRow;

use crate::description::Description;
use crate::reply::{bytes, number, text};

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
    /// Nobody has it.
    Free,
    /// The holder has it, until the lease ends.
    Held,
    /// Nobody has it, and it stays blocked until then.
    Vacant,
    /// Sharers may have it, whose own rows say who they are.
    Shared,
}

impl Row {
    /// Decodes the columns that every statement returns; `Some(None)` if there is no such row, and
    /// `None` if they are corrupt.
    pub(crate) fn read(row: &MySqlRow) -> Option<Option<Row>> {
        let Some(state) = text(row, "state")? else { return Some(None) };
        let holder = <[u8; 16]>::try_from(bytes(row, "holder")??).ok()?;
        let micros = |column| Some(Duration::from_micros(u64::try_from(number::<i64>(row, column)?).unwrap_or(0)));
        Some(Some(Row {
            name: name_of_row(text(row, "name")??)?,
            state: State::parse(state),
            holder: Holder::from_u128(u128::from_be_bytes(holder)),
            token: number(row, "token")?,
            // One that cannot be parsed is left out, and the holder taken for that of a plain lock.
            description: bytes(row, "info")?.and_then(|info| serde_json::from_slice(info).ok()),
            value: bytes(row, "value")?.map(<[u8]>::to_vec),
            held_for: micros("held_for")?,
            remaining: micros("remaining")?,
        }))
    }

    /// True if it keeps others out: held, or vacant, and not over.
    pub(crate) fn is_taken(&self) -> bool {
        matches!(self.state, State::Held | State::Vacant) && !self.remaining.is_zero()
    }

    /// True if this holder has it.
    pub(crate) fn is_held_by(&self, holder: Holder) -> bool {
        self.state == State::Held && self.holder == holder && !self.remaining.is_zero()
    }

    /// The holder, for people. The caller, who knows the realm, adds the token.
    pub(crate) fn held_by(&self) -> HeldBy {
        let mut by = HeldBy::holder(self.holder);
        by.share = self.share();
        by.held_for = Some(self.held_for);
        by.remaining = Some(self.remaining);
        by.vacant = self.state == State::Vacant;
        by.info = self.description.as_ref().map(|description| description.info.clone());
        by.value = self.value.clone().filter(|_| !by.vacant);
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

/// The longest lease, of a thousand years.
const MAX_MICROS: u64 = 1_000 * 366 * 86_400 * 1_000_000;

/// A time in microseconds, the unit of the tables: at least one, and at most that of the longest
/// lease.
pub(crate) fn to_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(MAX_MICROS).clamp(1, MAX_MICROS)
}
