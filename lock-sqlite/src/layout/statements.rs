//! The statements that each connection prepares when it opens, which also checks that their columns exist.
//! Those of the queue are prepared on first use, because its table is created on demand.

use rusqlite::{Connection, Statement};

use super::queue::ENTRY_COLUMNS;
use super::record::{KNOWN_FLAGS, ROW_COLUMNS, SHARED, SHARER_COLUMNS, VACANT};

const KEY: &str = "name = ?1 and space = ?2";
const KEY_AND_HOLDER: &str = "name = ?1 and space = ?2 and holder = ?3";
/// An evicted waiter's marker is a row in another space, so that it does not count as a waiter.
const EVICTED: &str = "name = ?1 and space = ?2 + 2";
const THIS_BOOT: &str = "boot = (select boot from meta where id = 1)";

macro_rules! statements {
    ($($name:ident = $text:literal,)*; $($late_name:ident = $late_text:literal,)*) => {
        /// A prepared statement. If it concerns one name, its first two parameters are the name and the space.
        #[derive(Clone, Copy)]
        pub(crate) enum Sql { $($name,)* $($late_name,)* }

        /// Prepares the statements up to those of the queue, in the order of [`Sql`].
        pub(crate) fn prepare(db: &Connection) -> rusqlite::Result<Vec<Statement<'_>>> {
            [$(format!($text),)*].iter().map(|text| db.prepare(text)).collect()
        }

        /// Prepares the rest.
        pub(crate) fn prepare_queue(db: &Connection) -> rusqlite::Result<Vec<Statement<'_>>> {
            [$(format!($late_text),)*].iter().map(|text| db.prepare(text)).collect()
        }
    };
}

statements! {
    BeginRead = "begin",
    BeginWrite = "begin immediate",
    Commit = "commit",
    Rollback = "rollback",
    DataVersion = "pragma data_version",
    TotalChanges = "select total_changes()",
    Meta = "select realm, boot from meta where id = 1",
    SetRealm = "update meta set realm = ?1 where id = 1",

    Find = "select {ROW_COLUMNS} from lease where {KEY}",
    List = "select name, {ROW_COLUMNS} from lease
        where name > ?1 and space = ?2
            and (holder is not null and expires_at > ?3 or flags & ~{KNOWN_FLAGS} or flags & {SHARED} and exists (
                select 1 from share where name = lease.name and space = ?2 and expires_at > ?3))
        order by name limit ?4",
    Insert = "insert into lease(name, space, token, holder, expires_at, since, info, value, flags)
        values (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
    Grant = "update lease set token = ?3, holder = ?4, expires_at = ?5, since = ?6, info = ?7, value = ?8, flags = ?9
        where {KEY}",
    Extend = "update lease set expires_at = ?4 where {KEY_AND_HOLDER} and expires_at > ?5",
    Publish = "update lease set value = ?4 where {KEY_AND_HOLDER} and expires_at > ?5",
    Raise = "update lease set token = ?3 where {KEY}",
    Free = "update lease set holder = null, value = null, token = ?3, flags = flags & {KNOWN_FLAGS} where {KEY}",
    Vacate = "update lease set token = ?3, holder = ?4, expires_at = ?5, since = coalesce(since, 0),
        flags = flags & {KNOWN_FLAGS} | {VACANT}, value = null, info = coalesce(?6, info) where {KEY}",
    Delete = "delete from lease where {KEY}",

    CountRow = "update lease_floor set rows = rows + 1 where id = 1 and floor between 0 and 9223372036854775806
        returning floor, rows, swept",
    // Starts at the last name of the previous sweep, because the other space may have the same name.
    Sweep = "select name, space, flags & {SHARED} and (
            exists (select 1 from share where name = lease.name and space = lease.space and expires_at > ?3)
            or exists (select 1 from mark where name = lease.name and space = lease.space and until > ?3)
        ), {ROW_COLUMNS} from lease where name >= ?1 order by name, space limit ?2",
    RaiseFloor = "update lease_floor set floor = max(floor, ?1), rows = rows - ?2, swept = ?3 where id = 1",

    InsertSharedName = "insert into lease(name, space, token, flags) values (?1, ?2, ?3, {SHARED})",
    ShareName = "update lease set token = ?3, holder = null, value = null, flags = {SHARED} where {KEY}",
    InsertSharer = "insert into share(name, space, token, holder, expires_at, since, info, value, most)
        values (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
    FindSharer = "select {SHARER_COLUMNS} from share where {KEY_AND_HOLDER} and expires_at > ?4",
    FirstOtherSharer = "select {SHARER_COLUMNS} from share where {KEY} and holder <> ?3 and expires_at > ?4
        order by expires_at limit 1",
    // Reads no more rows than the decision needs.
    CountOtherSharers = "select count(*), coalesce(min(most), 4294967295) from (
        select most from share where {KEY} and holder <> ?3 and expires_at > ?4 limit ?5)",
    AllSharers = "select {SHARER_COLUMNS} from share where {KEY} and expires_at > ?3 order by token",
    ExtendSharer = "update share set expires_at = ?4 where {KEY_AND_HOLDER} and expires_at > ?5",
    PublishSharer = "update share set value = ?4 where {KEY_AND_HOLDER} and expires_at > ?5",
    RaiseSharer = "update share set token = ?4 where {KEY_AND_HOLDER}",
    VacateSharer = "update share set token = ?4, holder = ?5, expires_at = ?6, flags = {VACANT}, value = null,
        info = coalesce(?7, info) where {KEY_AND_HOLDER}",
    DeleteSharer = "delete from share where {KEY_AND_HOLDER}",
    DeleteEndedSharers = "delete from share where {KEY} and expires_at <= ?3",
    Downgrade = "insert into share(name, space, token, holder, expires_at, since, info, value, most)
        select name, space, token, holder, ?3, since, info, value, ?4 from lease where {KEY}",
    Upgrade = "update lease
        set token = ?4, holder = own.holder, expires_at = ?5, since = own.since, info = own.info, flags = ?6, value = own.value
        from share as own
        where lease.name = ?1 and lease.space = ?2 and own.name = ?1 and own.space = ?2 and own.holder = ?3",

    FindMark = "select holder, until from mark where {KEY} and until > ?3",
    SetMark = "replace into mark(name, space, holder, until) values (?1, ?2, ?3, ?4)",
    DeleteMark = "delete from mark where {KEY}",
    ;
    AnyEntry = "select 1 from queue where {KEY} limit 1",
    FindEntry = "select {ENTRY_COLUMNS} from queue where {KEY_AND_HOLDER} and {THIS_BOOT}",
    Entries = "select {ENTRY_COLUMNS} from queue
        where {KEY} and lapses_at > ?3 and position between ?4 and ?5 and {THIS_BOOT} order by position",
    ExtendEntry = "update queue set most = ?4, writes = ?5, lapses_at = ?6, info = ?7
        where {KEY_AND_HOLDER} and {THIS_BOOT}",
    // Replaces the holder's entry of an earlier boot.
    InsertEntry = "replace into queue(name, space, holder, most, writes, lapses_at, info, since, position, boot)
        values (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8,
            coalesce((select max(position) from queue where {KEY}), 0) + 1, (select boot from meta where id = 1))",
    DeleteEntry = "delete from queue where name = ?1 and space in (?2, ?2 + 2) and holder = ?3",
    EvictEntry = "update or replace queue
        set space = ?2 + 2, lapses_at = ?4, position = coalesce((select max(position) from queue where {EVICTED}), 0) + 1
        where {KEY_AND_HOLDER}",
    FindEviction = "select 1 from queue where {EVICTED} and holder = ?3 and lapses_at > ?4 and {THIS_BOOT}",
    DeleteServedEntries = "delete from queue
        where {KEY} and position <= ?4 and (position = ?4 or lapses_at <= ?3 or not {THIS_BOOT})",
    PruneEntries = "delete from queue where lapses_at <= ?1 or not {THIS_BOOT}",
}
