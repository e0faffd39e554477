//! The layout of the tables, and the script that creates them.
//!
//! The fence tables follow the leases through cascading foreign keys, so a shared lock on them blocks takeovers but not
//! renewals. A unique index would also lock the adjacent gap at REPEATABLE READ, and block other names.

use lock_core::{Error, Result};

use crate::config::table::Table;

/// The layout version of this program.
pub(crate) const VERSION: u32 = 1;

/// The creation script. Free rows stay until they are pruned, so that their tokens keep rising.
///
/// The fence tables mirror the name, token and holder of each lease through foreign keys. A fenced transaction locks
/// such a row, and any statement that changes the token or holder, or deletes the lease, waits for it. Renewals and
/// exclusive releases change neither, so they are not blocked. An index on the lease table would not work: at
/// REPEATABLE READ its entries are locked with the preceding gap, which would block the next grant of another name.
///
/// There is no index on `expires_at`, which each renewal would have to update.
///
/// Names are binary, so that no collation treats two of them as equal.
///
/// Replicas filter table definitions by the selected database. The realm is drawn when the script runs, and
/// again before a missing lease table is created, because tokens then start over. `pruned_to = x'00'` marks a
/// lease table that has never had a row.
const SCHEMA: &str = "create database if not exists {database};
use {database};
create table if not exists {m} (
    id tinyint unsigned not null primary key,
    version int unsigned not null,
    realm varbinary(64) not null,
    floor bigint unsigned not null,
    pruned_to varbinary(513) not null default '',
    replica_seen datetime(6)
) engine = InnoDB;
{renew_realm}create table if not exists {t} (
    name varbinary(513) not null primary key,
    holder binary(16) not null,
    state enum('free', 'held', 'vacant', 'shared') not null,
    token bigint unsigned not null,
    since datetime(6) not null,
    expires_at datetime(6) not null,
    info blob,
    value mediumblob,
    wanted_by binary(16),
    wanted_until datetime(6),
    unique key fence (name, token, holder)
) engine = InnoDB row_format = dynamic default character set = ascii;
create table if not exists {tf} (
    name varbinary(513) not null,
    token bigint unsigned not null,
    holder binary(16) not null,
    primary key (name, token, holder),
    {lease_constraint}foreign key (name, token, holder) references {t} (name, token, holder) on update cascade on delete cascade
) engine = InnoDB row_format = dynamic;
create table if not exists {s} (
    name varbinary(513) not null,
    holder binary(16) not null,
    state enum('held', 'vacant') not null,
    token bigint unsigned not null,
    most int unsigned not null,
    since datetime(6) not null,
    expires_at datetime(6) not null,
    info blob,
    value mediumblob,
    primary key (name, holder),
    unique key fence (name, token, holder)
) engine = InnoDB row_format = dynamic default character set = ascii;
create table if not exists {sf} (
    name varbinary(513) not null,
    token bigint unsigned not null,
    holder binary(16) not null,
    primary key (name, token, holder),
    {share_constraint}foreign key (name, token, holder) references {s} (name, token, holder) on update cascade on delete cascade
) engine = InnoDB row_format = dynamic;
{mark_unused}create table if not exists {q} (
    name varbinary(513) not null,
    holder binary(16) not null,
    place bigint not null,
    most int unsigned not null,
    since datetime(6) not null,
    expires_at datetime(6) not null,
    info blob,
    primary key (name, holder),
    key in_order (name, place, holder)
) engine = InnoDB row_format = dynamic;
insert ignore into {m} (id, version, realm, floor, pruned_to) values (1, {version}, {realm}, 0, x'00');
";

const RENEW_REALM: &str = "update {m} set realm = {realm}, pruned_to = x'00' where id = 1 and not exists (
    select 1 from information_schema.tables where table_schema = database() and table_name = '{name}');
";

/// Marks tables that were created without the queue table, and never used.
const MARK_UNUSED: &str = "update {m} set pruned_to = x'00' where id = 1 and floor = 0 and pruned_to = ''
    and not exists (select 1 from {t}) and not exists (select 1 from {tf}) and not exists (
    select 1 from information_schema.tables where table_schema = database() and table_name = '{name}_queue');
";

/// Returns a row if either update may apply: the tables were initialized, and the lease or queue table is missing.
const NEEDS_UPDATES: &str = "select 1 from {m} where id = 1 and 2 > (select count(*) from information_schema.tables
    where table_schema = database() and table_name in ('{name}', '{name}_queue'))";

const FRESH_REALM: &str = "concat('mysql:', left(sha2(concat(rand(), rand(), utc_timestamp(6)), 256), 32))";

/// The server names a foreign key after its table, and refuses a result of 64 characters or more.
const MAX_NAME_FOR_GENERATED_KEYS: usize = 63 - "_shares_fence_ibfk_1".len();

/// The statements that create the tables. They are idempotent.
pub(crate) fn script(table: &Table) -> String {
    expand(table, &SCHEMA.replace("{renew_realm}", RENEW_REALM).replace("{mark_unused}", MARK_UNUSED))
}

/// The script for a user without the `UPDATE` privilege. It is safe only if [`needs_updates`] returns no row.
pub(crate) fn script_without_updates(table: &Table) -> String {
    expand(table, &SCHEMA.replace("{renew_realm}", "").replace("{mark_unused}", ""))
}

pub(crate) fn needs_updates(table: &Table) -> String {
    expand(table, NEEDS_UPDATES)
}

fn expand(table: &Table, sql: &str) -> String {
    let constraint = |suffix| {
        if table.name().len() > MAX_NAME_FOR_GENERATED_KEYS {
            format!("constraint `{{name}}_{suffix}` ")
        } else {
            String::new()
        }
    };
    let script = sql
        .replace("{version}", &VERSION.to_string())
        .replace("{realm}", FRESH_REALM)
        .replace("{lease_constraint}", &constraint("lease_fk"))
        .replace("{share_constraint}", &constraint("share_fk"));
    table.with_names(&script.replace("{name}", table.name()))
}

/// Refuses tables of another layout.
pub(crate) fn check_version(table: &Table, found: u32) -> Result<()> {
    if found == VERSION {
        Ok(())
    } else {
        Err(Error::invalid_config(format!(
            "the table {table} has the layout {found}, but this version supports layout {VERSION}; use a \
             matching version of leasehold, or another table"
        )))
    }
}
