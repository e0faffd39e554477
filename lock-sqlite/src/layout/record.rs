//! Decodes and validates the rows of `lease`, `share` and `mark`.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::{Error, FencingToken, HeldBy, Holder, HolderInfo, Realm, Share, Space};
use rusqlite::{Error as SqliteError, Row as Columns};

use crate::error::{OpResult, corrupt};

/// The flag of a row that blocks its name without a holder.
pub(crate) const VACANT: i64 = 1;
/// The flag of a row whose holder is the writer of a read-write lock.
const WRITES: i64 = 2;
/// The flag of a name that may have rows in `share` or `mark`. Without it, those tables are not queried.
pub(crate) const SHARED: i64 = 4;
/// All flags that this version knows. A row with any other flag is held until an operator breaks it.
pub(crate) const KNOWN_FLAGS: i64 = VACANT | WRITES | SHARED;
/// The remaining time that such a row reports, after which a waiter retries.
const UNKNOWN_LEASE_TIME: Duration = Duration::from_secs(10);

/// The columns of a [`Row`].
pub(crate) const ROW_COLUMNS: &str = "token, holder, expires_at, since, info, flags, value";
/// The columns of a sharer's lease.
pub(crate) const SHARER_COLUMNS: &str = "token, holder, expires_at, since, info, flags, value, most";

/// The row of one name, validated.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// The last token that was granted or used up.
    pub(crate) token: i64,
    /// The lease of the only holder, if there is one that has not ended.
    pub(crate) held: Option<LiveLease>,
    /// There may be sharers, or a mark.
    pub(crate) is_shared: bool,
    /// The mark that has not ended, if it was looked up.
    pub(crate) mark: Option<Mark>,
}

/// A lease that has not ended.
#[derive(Clone, Debug)]
pub(crate) struct LiveLease {
    pub(crate) token: i64,
    pub(crate) holder: Holder,
    pub(crate) share: Share,
    /// The lease is a row of `share`, not of `lease`.
    pub(crate) is_sharer: bool,
    pub(crate) expires_at: i64,
    since: i64,
    pub(crate) info: Option<HolderInfo>,
    value: Option<Vec<u8>>,
    vacant: bool,
}

/// The mark of an exclusive claim that waits for sharers to leave. While it lasts, no other claim is granted a share,
/// even if the name is free. Otherwise a stream of sharers could starve the exclusive claim.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pub(crate) holder: Holder,
    pub(crate) until: i64,
}

impl Row {
    /// Reads the [`ROW_COLUMNS`], from `at` on.
    pub(crate) fn read(row: &Columns<'_>, at: usize, space: Space, now: i64) -> OpResult<Row> {
        let flags: i64 = row.get(at + 5)?;
        let share = match space {
            Space::Locks if flags & WRITES != 0 => Share::Write,
            Space::Locks => Share::Lock,
            Space::Permits => Share::Permit(NonZeroU32::MIN),
        };
        let token = row.get(at)?;
        let held = LiveLease::read(row, at, share, now)?;
        let unknown = || (flags & !KNOWN_FLAGS != 0).then(|| LiveLease::unknown(token, share, now));
        Ok(Row { token, held: held.or_else(unknown), is_shared: flags & SHARED != 0, mark: None })
    }

    /// The exclusive lease, if it belongs to `holder`.
    pub(crate) fn lease_of(&self, holder: Holder) -> Option<&LiveLease> {
        self.held.as_ref().filter(|held| held.holder == holder)
    }

    /// The mark, if it is another holder's.
    pub(crate) fn mark_of_another(&self, holder: Holder) -> Option<Mark> {
        self.mark.filter(|mark| mark.holder != holder)
    }

    /// The flags once `holder` has the name exclusively. [`SHARED`] stays set for another holder's mark.
    pub(crate) fn exclusive_flags(row: Option<&Row>, holder: Holder, share: Share) -> i64 {
        let shared = if row.and_then(|row| row.mark_of_another(holder)).is_some() { SHARED } else { 0 };
        shared | if share == Share::Write { WRITES } else { 0 }
    }

    /// The token after this one.
    pub(crate) fn next_token(&self) -> Result<i64, Error> {
        self.token.checked_add(1).ok_or_else(|| corrupt("an exhausted token counter"))
    }
}

impl Mark {
    /// Reads the holder and the end of a mark.
    pub(crate) fn read(row: &Columns<'_>) -> OpResult<Mark> {
        Ok(Mark { until: row.get(1)?, holder: holder_of(row.get_ref(0)?.as_blob().map_err(SqliteError::from)?)? })
    }

    /// Describes the waiting claim, for the claims that it blocks while the name is free.
    pub(crate) fn held_by(&self, now: i64) -> HeldBy {
        let mut by = HeldBy::holder(self.holder);
        by.remaining = Some(elapsed(now, self.until));
        by.waiting = true;
        by
    }
}

impl LiveLease {
    /// A placeholder for a lease that a newer version has stored in an unknown format.
    fn unknown(token: i64, share: Share, now: i64) -> LiveLease {
        LiveLease {
            token,
            holder: Holder::from_u128(0),
            share,
            is_sharer: false,
            expires_at: deadline_after(now, UNKNOWN_LEASE_TIME),
            since: now,
            info: Some(HolderInfo::new("", 0, "unknown flags, written by a newer version")),
            value: None,
            vacant: false,
        }
    }

    /// Reads the columns of a lease, from `at` on; `None` for a lease that has ended, or no holder.
    fn read(row: &Columns<'_>, at: usize, share: Share, now: i64) -> OpResult<Option<LiveLease>> {
        let token: i64 = row.get(at)?;
        if token < 1 {
            return Err(corrupt("a token below 1").into());
        }
        let Some(holder) = row.get_ref(at + 1)?.as_blob_or_null().map_err(SqliteError::from)? else { return Ok(None) };
        let holder = holder_of(holder)?;
        let (Some(expires_at), Some(since)) = (row.get::<_, Option<i64>>(at + 2)?, row.get::<_, Option<i64>>(at + 3)?)
        else {
            return Err(corrupt("a holder without timestamps").into());
        };
        if expires_at < 0 || since < 0 {
            return Err(corrupt("a time below 0").into());
        }
        if expires_at <= now {
            return Ok(None);
        }
        let info = row.get_ref(at + 4)?.as_str_or_null().map_err(SqliteError::from)?;
        Ok(Some(LiveLease {
            token,
            holder,
            share,
            is_sharer: false,
            expires_at,
            since,
            // It is only informational, so invalid JSON is ignored.
            info: info.and_then(|info| serde_json::from_str(info).ok()),
            vacant: row.get::<_, i64>(at + 5)? & VACANT != 0,
            value: row.get(at + 6)?,
        }))
    }

    /// Reads the [`SHARER_COLUMNS`] of a lease that has not ended.
    pub(crate) fn read_sharer(row: &Columns<'_>, space: Space) -> OpResult<LiveLease> {
        let most: i64 = row.get(7)?;
        let share = match (space, u32::try_from(most).ok().and_then(NonZeroU32::new)) {
            (Space::Locks, _) => Share::Read,
            (Space::Permits, Some(permits)) => Share::Permit(permits),
            (Space::Permits, None) => return Err(corrupt("an invalid permit count").into()),
        };
        // The statements select only live leases.
        let lease = LiveLease::read(row, 0, share, 0)?.ok_or_else(|| corrupt("a sharer without a holder"))?;
        Ok(LiveLease { is_sharer: true, ..lease })
    }

    /// True if it was granted after the lease with this token, whose release must leave it alone.
    pub(crate) fn is_newer_than(&self, token: Option<u64>) -> bool {
        token.is_some_and(|token| self.token.unsigned_abs() > token)
    }

    pub(crate) fn held_by(&self, realm: &Realm, now: i64) -> HeldBy {
        let mut by = HeldBy::holder(self.holder);
        by.info = self.info.clone();
        by.share = self.share;
        by.value = self.value.clone();
        by.token = Some(FencingToken::new(realm.clone(), self.token.unsigned_abs()));
        by.held_for = Some(elapsed(self.since, now));
        by.remaining = Some(elapsed(now, self.expires_at));
        by.vacant = self.vacant;
        by
    }
}

pub(crate) fn bytes_of(holder: Holder) -> [u8; 16] {
    holder.as_u128().to_be_bytes()
}

pub(super) fn holder_of(bytes: &[u8]) -> Result<Holder, Error> {
    let bytes = bytes.try_into().map_err(|_| corrupt("a holder ID that is not 16 bytes"))?;
    Ok(Holder::from_u128(u128::from_be_bytes(bytes)))
}

/// The time from one reading of the boot-time clock to another; zero if it is later.
pub(crate) fn elapsed(from: i64, to: i64) -> Duration {
    Duration::from_nanos(u64::try_from(to.saturating_sub(from)).unwrap_or(0))
}

/// The reading of the boot-time clock that comes `time` after `now`.
pub(crate) fn deadline_after(now: i64, time: Duration) -> i64 {
    now.saturating_add(i64::try_from(time.as_nanos()).unwrap_or(i64::MAX))
}
