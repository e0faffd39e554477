//! [`Row`]: the row of one name.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::{Error, FencingToken, HeldBy, Holder, HolderInfo, Realm, Share, Space};
use rusqlite::Row as Columns;

use crate::error::corrupt;

/// The flag of a row whose lease nobody has: the name is only blocked.
pub(crate) const VACANT: i64 = 1;
/// The flag of a row whose holder is the writer of a read-write lock.
pub(crate) const WRITES: i64 = 2;
/// The flag of a name that may have rows in `share` or `mark`. Most names have neither, and nothing
/// more is looked up for them.
pub(crate) const SHARED: i64 = 4;
/// All flags that this version knows. A row with any other flag is held until an operator breaks it.
pub(crate) const KNOWN_FLAGS: i64 = VACANT | WRITES | SHARED;
/// The remaining time that such a row reports, after which a waiter looks again.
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
    pub(crate) expires_at: i64,
    since: i64,
    info: Option<HolderInfo>,
    value: Option<Vec<u8>>,
    vacant: bool,
}

/// The mark of an exclusive claim that waits for sharers to leave. While it lasts no other claim is
/// granted a share, also when nobody holds the name: otherwise sharers that overlap, or are always
/// first, would keep it out for ever.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pub(crate) holder: Holder,
    pub(crate) until: i64,
}

impl Row {
    /// Reads the [`ROW_COLUMNS`], from `at` on.
    pub(crate) fn read(row: &Columns<'_>, at: usize, space: Space, now: i64) -> rusqlite::Result<Result<Row, Error>> {
        let flags: i64 = row.get(at + 5)?;
        let share = match space {
            Space::Locks if flags & WRITES != 0 => Share::Write,
            Space::Locks => Share::Lock,
            Space::Permits => Share::Permit(NonZeroU32::MIN),
        };
        let token = row.get(at)?;
        let held = LiveLease::read(row, at, share, now)?;
        let unknown = || (flags & !KNOWN_FLAGS != 0).then(|| LiveLease::unknown(token, share, now));
        let held = held.map(|held| held.or_else(unknown));
        Ok(held.map(|held| Row { token, held, is_shared: flags & SHARED != 0, mark: None }))
    }

    pub(crate) fn is_held_by(&self, holder: Holder) -> bool {
        self.held.as_ref().is_some_and(|held| held.holder == holder)
    }

    /// True if the only lease is this holder's, and is not newer than `token`.
    pub(crate) fn is_released_by(&self, holder: Holder, token: Option<u64>) -> bool {
        self.held.as_ref().is_some_and(|held| held.holder == holder && !held.is_newer_than(token))
    }

    /// The mark, if it is another holder's.
    pub(crate) fn mark_of_another(&self, holder: Holder) -> Option<Mark> {
        self.mark.filter(|mark| mark.holder != holder)
    }

    /// The [`SHARED`] flag, if it is needed when this holder has the whole name: for the mark of
    /// another.
    pub(crate) fn shared_flag_after(&self, holder: Holder) -> i64 {
        if self.mark_of_another(holder).is_some() { SHARED } else { 0 }
    }

    /// The token after this one.
    pub(crate) fn next_token(&self) -> Result<i64, Error> {
        self.token.checked_add(1).ok_or_else(|| corrupt("an exhausted token counter"))
    }
}

impl Mark {
    /// Reads the holder and the end of a mark.
    pub(crate) fn read(row: &Columns<'_>) -> rusqlite::Result<Result<Mark, Error>> {
        let until = row.get(1)?;
        let holder = holder_of(row.get_ref(0)?.as_blob()?);
        Ok(holder.map(|holder| Mark { holder, until }).ok_or_else(|| corrupt("a holder ID that is not 16 bytes")))
    }

    /// The claim that waits, for those whom it keeps out while nobody holds the name.
    pub(crate) fn held_by(&self, now: i64) -> HeldBy {
        let mut by = HeldBy::holder(self.holder);
        by.remaining = Some(elapsed(now, self.until));
        by
    }
}

impl LiveLease {
    /// Stands in for a lease that a newer version keeps in a way that this one cannot read.
    fn unknown(token: i64, share: Share, now: i64) -> LiveLease {
        LiveLease {
            token,
            holder: Holder::from_u128(0),
            share,
            expires_at: deadline_after(now, UNKNOWN_LEASE_TIME),
            since: now,
            info: Some(HolderInfo::new("", 0, "unknown flags, written by a newer version")),
            value: None,
            vacant: false,
        }
    }

    /// Reads the columns of a lease, from `at` on; `None` for a lease that has ended, or no holder.
    fn read(
        row: &Columns<'_>,
        at: usize,
        share: Share,
        now: i64,
    ) -> rusqlite::Result<Result<Option<LiveLease>, Error>> {
        let token: i64 = row.get(at)?;
        if token < 1 {
            return Ok(Err(corrupt("a token below 1")));
        }
        let Some(holder) = row.get_ref(at + 1)?.as_blob_or_null()? else { return Ok(Ok(None)) };
        let Some(holder) = holder_of(holder) else {
            return Ok(Err(corrupt("a holder ID that is not 16 bytes")));
        };
        let (Some(expires_at), Some(since)) = (row.get::<_, Option<i64>>(at + 2)?, row.get::<_, Option<i64>>(at + 3)?)
        else {
            return Ok(Err(corrupt("a holder without timestamps")));
        };
        if expires_at < 0 || since < 0 {
            return Ok(Err(corrupt("a time below 0")));
        }
        if expires_at <= now {
            return Ok(Ok(None));
        }
        Ok(Ok(Some(LiveLease {
            token,
            holder,
            share,
            expires_at,
            since,
            // It is for people and decides nothing: one that cannot be parsed is left out.
            info: row.get_ref(at + 4)?.as_str_or_null()?.and_then(|info| serde_json::from_str(info).ok()),
            vacant: row.get::<_, i64>(at + 5)? & VACANT != 0,
            value: row.get(at + 6)?,
        })))
    }

    /// Reads the [`SHARER_COLUMNS`] of a lease that has not ended.
    pub(crate) fn read_sharer(row: &Columns<'_>, space: Space) -> rusqlite::Result<Result<LiveLease, Error>> {
        let most: i64 = row.get(7)?;
        let share = match (space, u32::try_from(most).ok().and_then(NonZeroU32::new)) {
            (Space::Locks, _) => Share::Read,
            (Space::Permits, Some(permits)) => Share::Permit(permits),
            (Space::Permits, None) => return Ok(Err(corrupt("an invalid permit count"))),
        };
        // The statements find only those that have not ended.
        let lease = LiveLease::read(row, 0, share, 0)?;
        Ok(lease.and_then(|lease| lease.ok_or_else(|| corrupt("a sharer without a holder"))))
    }

    /// True if it was granted after the lease with this token, whose release must leave it alone.
    pub(crate) fn is_newer_than(&self, token: Option<u64>) -> bool {
        token.is_some_and(|token| self.token.unsigned_abs() > token)
    }

    /// The holder, for people.
    pub(crate) fn held_by(&self, realm: &Realm, now: i64) -> HeldBy {
        let mut by = HeldBy::holder(self.holder);
        by.info = self.info.clone();
        by.share = self.share;
        by.value = self.value.clone();
        by.token = Some(FencingToken::new(realm.clone(), self.token.unsigned_abs()));
        by.held_for = Some(elapsed(self.since, now));
        by.remaining = Some(self.remaining(now));
        by.vacant = self.vacant;
        by
    }

    pub(crate) fn remaining(&self, now: i64) -> Duration {
        elapsed(now, self.expires_at)
    }
}

fn holder_of(bytes: &[u8]) -> Option<Holder> {
    let bytes = <[u8; 16]>::try_from(bytes).ok()?;
    Some(Holder::from_u128(u128::from_be_bytes(bytes)))
}

/// The time from one reading of the boot-time clock to another; zero if it is later.
pub(crate) fn elapsed(from: i64, to: i64) -> Duration {
    Duration::from_nanos(u64::try_from(to.saturating_sub(from)).unwrap_or(0))
}

/// The reading of the boot-time clock that comes `time` after `now`.
pub(crate) fn deadline_after(now: i64, time: Duration) -> i64 {
    now.saturating_add(i64::try_from(time.as_nanos()).unwrap_or(i64::MAX))
}
