//! Run records, which are rows of the shares table.
//!
//! A record's row name is the lock's name after the character 0x02, and its token is zero. Every version lists
//! only shares with a token, and prunes only those of a name in the lease table, so none touches a record.
//!
//! The reads call `clock_timestamp()` only because it is volatile. That keeps them on the primary behind a Pgpool-II
//! that ignores comments, and out of its query cache.

/// Postpones the records after the first 256 KiB, so that the reply arrives within the response timeout.
pub(super) const READ: &str = "with w as {calls: name}
    select r.entry, case when not r.postponed then r.info end as value, r.postponed from (
        select w.entry, h.info,
            sum(octet_length(h.info)) over (order by w.entry) - octet_length(h.info) > 262144 as postponed
        from w join {s} h on h.name = any (array[chr(2) || w.name])
        where clock_timestamp() is not null) r";

pub(super) const LIST: &str = "select substr(name, 2) as job from {s}
    where name > chr(2) || $1 and name < chr(3) and clock_timestamp() is not null order by name limit $2";

/// Makes a change for each call whose holder is empty or holds the job's lock, and whose record is as it expects. The
/// lock on the lease's row keeps a successor out until the commit.
const WRITE: &str = "with w as {calls: name, holder, old_text, new_text},
    h as materialized (select w.* from w where w.holder = '' or ({lease} for key share {skip_locked})),
    c as materialized (select w.* from h w where {locks_record}),
    u as ({change} returning r.name)
    select w.entry, (chr(2) || w.name in (select u.name from u)) is true as changed,
        (w.entry not in (select c.entry from c) and (w.holder = '' or ({lease})) and {is_expected}) is true as locked
    from w";

const LEASE: &str = "select true from {t} l
    where l.name = w.name and l.holder = w.holder and not l.revoked and l.expires_at > clock_timestamp()";

const RECORD: &str = "select true from {s} r where r.name = chr(2) || w.name";

pub(super) fn create() -> String {
    let is_missing = format!("({RECORD}) is null");
    let change = "insert into {s} as r (name, holder, token, most, since, expires_at, info)
        select chr(2) || c.name, '', 0, 0, clock_timestamp(), {far}, c.new_text from c order by c.name
        on conflict do nothing";
    write(change, &is_missing, &is_missing)
}

pub(super) fn replace() -> String {
    change_record("update {s} r set info = c.new_text from c where r.name = any (array[chr(2) || c.name])")
}

pub(super) fn delete() -> String {
    change_record("delete from {s} r using c where r.name = any (array[chr(2) || c.name])")
}

fn change_record(change: &str) -> String {
    let unchanged = format!("{RECORD} and r.info = w.old_text");
    write(change, &format!("({unchanged})"), &format!("({unchanged} for update {{skip_locked}})"))
}

fn write(change: &str, is_expected: &str, locks_record: &str) -> String {
    let sql = WRITE.replace("{lease}", LEASE).replace("{change}", change);
    sql.replace("{is_expected}", is_expected).replace("{locks_record}", locks_record)
}
