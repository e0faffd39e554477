//! Run records, which are rows of the shares table.
//!
//! A record's row name is the lock's name after the character 0x02, and its token is zero. Every version lists
//! only shares with a token, and prunes only those of a name in the lease table, so none touches a record.
//!
//! The reads call `clock_timestamp()` only because it is volatile. That keeps them on the primary behind a Pgpool-II
//! that ignores comments, and out of its query cache.

pub(super) const READ: &str = "select info as value from {s}
    where name = chr(2) || $1 and holder = '' and clock_timestamp() is not null";

pub(super) const LIST: &str = "select substr(name, 2) as job from {s}
    where name > chr(2) || $1 and name < chr(3) and clock_timestamp() is not null order by name limit $2";

/// True if `$2` is empty or holds the lock. The row lock keeps a successor out until the commit.
pub(super) const MAY_WRITE: &str = "($2 = '' or exists (
    select from {t} l where l.name = $1 and l.holder = $2 and not l.revoked and l.expires_at > clock_timestamp()
    for key share))";

pub(super) const CREATE: &str = "insert into {s} (name, holder, token, most, since, expires_at, info)
    select chr(2) || $1, '', 0, 0, clock_timestamp(), {far}, $4 where {may_write}
    on conflict do nothing returning 1";

pub(super) const REPLACE: &str = "update {s} set info = $4
    where name = chr(2) || $1 and holder = '' and info = $3 and {may_write} returning 1";

pub(super) const DELETE: &str = "delete from {s}
    where name = chr(2) || $1 and holder = '' and info = $3 and {may_write} returning 1";
