//! What a reboot leaves of the leases: only their minimum holds.
//!
//! A row's times refer to one boot's clock. So a release with a hold also stores that hold as a time of day, in two more
//! fields of the row's `info`. Other readers ignore them, and the next grant replaces them.
//!
//! The first process of a boot turns them into a new deadline, at most `hold_ms` away. It does so for an adopted file
//! too.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lock_core::HolderInfo;
use lock_core::kit::saturating_millis;
use rusqlite::{Connection, params};
use serde_json::{Value, json};

use super::record::{SHARED, VACANT, deadline_after};

/// The end of the hold, in milliseconds since the Unix epoch.
const HOLD_UNTIL: &str = "hold_until_ms";
/// What was left of the hold at the release.
const HOLD_LENGTH: &str = "hold_ms";

/// The `info` of a placeholder whose hold lasts for `length` from now.
pub(crate) fn info_with_hold(info: Option<&HolderInfo>, length: Duration) -> String {
    let mut info = info.map_or_else(|| json!({}), |info| json!(info));
    info[HOLD_UNTIL] = saturating_millis(time_of_day().saturating_add(length)).into();
    info[HOLD_LENGTH] = saturating_millis(length).into();
    info.to_string()
}

/// What is left of the hold in a placeholder's `info`, if anything.
fn remaining_hold(info: &str) -> Option<Duration> {
    let info: Value = serde_json::from_str(info).ok()?;
    let until = Duration::from_millis(info[HOLD_UNTIL].as_u64()?);
    let length = Duration::from_millis(info[HOLD_LENGTH].as_u64()?);
    // A machine without a battery can boot with a clock that is years behind.
    Some(until.checked_sub(time_of_day())?.min(length))
}

fn time_of_day() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Ends all leases of an earlier boot, and moves its minimum holds to this boot's clock, which reads `now`. Needs a
/// write transaction.
pub(crate) fn end_leases(db: &Connection, now: i64) -> rusqlite::Result<()> {
    for table in ["lease", "share"] {
        db.execute(&format!("update {table} set expires_at = 0 where holder is not null"), [])?;
        restart_holds(db, table, now)?;
    }
    db.execute_batch(&format!(
        "delete from share where expires_at = 0;
        delete from mark;
        update lease
            set holder = null, value = null,
                flags = iif(exists (select 1 from share where name = lease.name and space = lease.space), {SHARED}, 0)
            where iif(holder is null, flags <> 0, expires_at = 0);"
    ))
}

fn restart_holds(db: &Connection, table: &str, now: i64) -> rusqlite::Result<()> {
    let mut select = db.prepare(&format!(
        "select name, space, holder, info from {table}
        where flags & {VACANT} and holder is not null and info is not null"
    ))?;
    let rows = select.query_map([], |row| <(String, i64, Vec<u8>, String)>::try_from(row))?;
    let placeholders = rows.collect::<rusqlite::Result<Vec<_>>>()?;

    let mut restart = db.prepare(&format!(
        "update {table} set expires_at = ?4, since = ?5 where name = ?1 and space = ?2 and holder = ?3"
    ))?;
    for (name, space, holder, info) in placeholders {
        if let Some(remaining) = remaining_hold(&info) {
            restart.execute(params![name, space, holder, deadline_after(now, remaining), now])?;
        }
    }
    Ok(())
}
