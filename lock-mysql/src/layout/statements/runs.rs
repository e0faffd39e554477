//! Run records: rows of the share table that belong to no lease.
//!
//! A record's name has a prefix that no lock or semaphore has, and it never expires. It is therefore
//! neither listed nor pruned as a lease, and it needs no further table or privilege.
//!
//! A write first extends the holder's lease by a microsecond, so that a cluster certifies the check. On multi-primary
//! clusters, a read first waits for the other members' commits.

use crate::layout::statement::Statement;

/// Checks that `$2` is null or holds the lock. It changes the row, because a cluster detects conflicts between writes
/// only.
const CHECK_HOLDER: &str = "update {t} set expires_at = timestampadd(microsecond, 1, expires_at)
        where name = $1 and holder = $2 and state = 'held' and expires_at > utc_timestamp(6);
    set @may_write = row_count() or $2 is null";

pub(super) const INSERT: &str = "insert ignore into {s} (name, holder, state, token, most, since, expires_at, value)
    select concat(x'02', $1), x'00000000000000000000000000000000', 'vacant', 0, 0, utc_timestamp(6), {far}, $4
    from dual where @may_write";

pub(super) const UPDATE: &str =
    "update {s} set value = $4 where name = concat(x'02', $1) and value = $3 and @may_write";

pub(super) const DELETE: &str = "delete from {s} where name = concat(x'02', $1) and value = $3 and @may_write";

pub(super) const READ: &str = "select value from {s} where name = concat(x'02', $1)";

pub(super) const LIST: &str = "select substring(name, 2) as job from {s}
    where name > concat(x'02', $1) and name < x'03' order by name limit $2";

/// The condition for rows that are not records, in a table `a`.
pub(crate) const IS_NO_RECORD: &str = "left(a.name, 1) <> x'02'";

/// Wraps a read in a transaction, which a proxy sends to the primary. `catch_up` is a session setting for it.
pub(super) fn read(select: &str, catch_up: Option<(&str, &str)>) -> Statement {
    let mut sql = format!("start transaction; {select}; commit");
    if let Some((setting, value)) = catch_up {
        sql = format!("set session {setting} = {value}; {sql}; set session {setting} = default");
    }
    Statement::new("reading run records", sql)
}

pub(super) fn write(change: &str) -> Statement {
    Statement::new("writing run records", format!("start transaction; {CHECK_HOLDER}; {change}; commit"))
}
