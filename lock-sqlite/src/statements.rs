//! [`Statements`]: the SQL on the rows of names, prepared once for a connection.

use rusqlite::{Connection, Statement};

use crate::row::{KNOWN_FLAGS, ROW_COLUMNS, SHARED};

/// The statements on the rows of names, prepared once for a connection. The first two parameters of
/// those on one name are the name and its space.
pub(crate) struct Statements<'c> {
    pub(crate) begin_read: Statement<'c>,
    pub(crate) begin_write: Statement<'c>,
    pub(crate) commit: Statement<'c>,
    pub(crate) rollback: Statement<'c>,
    pub(crate) data_version: Statement<'c>,
    pub(crate) meta: Statement<'c>,
    pub(crate) set_realm: Statement<'c>,
    pub(crate) find: Statement<'c>,
    pub(crate) list: Statement<'c>,
    pub(crate) insert: Statement<'c>,
    pub(crate) grant: Statement<'c>,
    pub(crate) extend: Statement<'c>,
    pub(crate) publish: Statement<'c>,
    pub(crate) free: Statement<'c>,
    pub(crate) vacate: Statement<'c>,
    pub(crate) raise: Statement<'c>,
    pub(crate) count_row: Statement<'c>,
    pub(crate) sweep: Statement<'c>,
    pub(crate) raise_floor: Statement<'c>,
    pub(crate) delete: Statement<'c>,
}

const INSERT: &str = "insert into lease(name, space, token, holder, expires_at, since, info, flags, value)
    values (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)";
const GRANT: &str = "update lease
    set token = ?3, holder = ?4, expires_at = ?5, since = ?6, info = ?7, flags = ?8, value = ?9
    where name = ?1 and space = ?2";
const EXTEND: &str = "update lease set expires_at = ?4
    where name = ?1 and space = ?2 and holder = ?3 and expires_at > ?5";
const PUBLISH: &str = "update lease set value = ?4
    where name = ?1 and space = ?2 and holder = ?3 and expires_at > ?5";
const COUNT_ROW: &str =
    "update lease_floor set rows = rows + 1 where id = 1 and floor between 0 and 9223372036854775806
    returning floor, rows, swept";
const RAISE_FLOOR: &str = "update lease_floor set floor = max(floor, ?1), rows = rows - ?2, swept = ?3 where id = 1";

impl<'c> Statements<'c> {
    pub(crate) fn prepare(db: &'c Connection) -> rusqlite::Result<Statements<'c>> {
        let find = format!("select {ROW_COLUMNS} from lease where name = ?1 and space = ?2");
        let list = format!(
            "select name, {ROW_COLUMNS} from lease
            where name > ?1 and space = ?2
                and (holder is not null and expires_at > ?3 or flags & ~{KNOWN_FLAGS} or flags & {SHARED} and exists (
                    select 1 from share where name = lease.name and space = ?2 and expires_at > ?3))
            order by name limit ?4"
        );
        // From the last row of the last sweep on: the other space may have the same name.
        let sweep = format!(
            "select name, space, flags & {SHARED} and (
                exists (select 1 from share where name = lease.name and space = lease.space and expires_at > ?3)
                or exists (select 1 from mark where name = lease.name and space = lease.space and until > ?3)
            ), {ROW_COLUMNS}
            from lease where name >= ?1 order by name, space limit ?2"
        );
        let free = format!(
            "update lease set holder = null, value = null, token = ?3, flags = flags & {KNOWN_FLAGS}
            where name = ?1 and space = ?2"
        );
        let vacate = format!(
            "update lease set token = ?3, holder = ?4, expires_at = ?5, since = coalesce(since, 0),
                flags = flags & {KNOWN_FLAGS} | ?6, value = null
            where name = ?1 and space = ?2"
        );
        Ok(Statements {
            begin_read: db.prepare("begin")?,
            begin_write: db.prepare("begin immediate")?,
            commit: db.prepare("commit")?,
            rollback: db.prepare("rollback")?,
            data_version: db.prepare("pragma data_version")?,
            meta: db.prepare("select realm, boot from meta where id = 1")?,
            set_realm: db.prepare("update meta set realm = ?1 where id = 1")?,
            find: db.prepare(&find)?,
            list: db.prepare(&list)?,
            insert: db.prepare(INSERT)?,
            grant: db.prepare(GRANT)?,
            extend: db.prepare(EXTEND)?,
            publish: db.prepare(PUBLISH)?,
            free: db.prepare(&free)?,
            vacate: db.prepare(&vacate)?,
            raise: db.prepare("update lease set token = ?3 where name = ?1 and space = ?2")?,
            count_row: db.prepare(COUNT_ROW)?,
            sweep: db.prepare(&sweep)?,
            raise_floor: db.prepare(RAISE_FLOOR)?,
            delete: db.prepare("delete from lease where name = ?1 and space = ?2")?,
        })
    }
}
