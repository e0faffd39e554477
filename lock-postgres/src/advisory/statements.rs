//! [`AdvisoryStatements`]: the SQL for advisory locks and their rows.

use crate::config::table::Table;
use crate::layout::record::row_columns;
use crate::layout::statement::Statement;
use crate::layout::statements::prune_after;

/// The statements for advisory locks and their rows. A holder writes its row on the connection that holds the lock.
/// Rows only supply the token and identify the holder.
#[derive(Clone, Debug)]
pub(crate) struct AdvisoryStatements {
    pub(crate) acquire: Statement,
    pub(crate) insert: Statement,
    pub(crate) read_own_row: Statement,
    pub(crate) heartbeat: Statement,
    pub(crate) release: Statement,
    pub(crate) unlock: Statement,
    pub(crate) inspect: Statement,
    /// The same for a request that was not granted.
    pub(crate) contention: Statement,
    pub(crate) list: Statement,
    pub(crate) revoke: Statement,
    pub(crate) probe: Statement,
    pub(crate) evict: Statement,
    pub(crate) prune: Vec<Statement>,
}

/// The advisory locks of this database that are held, with their connections.
macro_rules! held_locks {
    () => {
        "(select k.pid, concat_ws(':', k.classid, k.objid, k.objsubid) as key,
                 concat_ws(':', k.pid, k.classid, k.objid, k.objsubid) as place
          from pg_locks k where k.locktype = 'advisory' and k.granted
          and k.database = (select oid from pg_database where datname = current_database()))"
    };
}

/// A call with the key of a lock, which is one number or the two halves of it.
macro_rules! with_key {
    ($function:literal) => {
        concat!(
            "case when w.key like '%:2' then ",
            $function,
            "((w.number >> 32)::integer, (w.number << 32 >> 32)::integer) else ",
            $function,
            "(w.number) end"
        )
    };
}

/// The claims of a batch: `$1` are the names, `$2` the holders, `$3` the TTLs, `$4` the descriptions, and `$5` and `$6`
/// the keys.
macro_rules! claims {
    () => {
        "w as materialized (
             select * from unnest($1::text[], $2::text[], $3::bigint[], $4::text[], $5::text[], $6::bigint[])
                 with ordinality as w(name, holder, ttl, info, key, number, entry))"
    };
}

/// Takes the free locks, increments their tokens, and returns only the locks that it took. A missing or locked row is
/// skipped, because waiting would delay all other locks of this connection.
const ACQUIRE: &str = concat!(
    "with ",
    claims!(),
    ",
     a as materialized (select w.* from w where ",
    with_key!("pg_try_advisory_lock"),
    "),
     c as materialized (select a.* from a join {t} l on l.name = any (array[a.name]) for update of l skip locked),
     u as (
         update {t} l set holder = c.holder, token = l.token + 1, since = clock_timestamp(), info = c.info,
             revoked = false, expires_at = clock_timestamp() + c.ttl * interval '1 microsecond',
             place = pg_backend_pid() || ':' || c.key
         from c where l.name = any (array[c.name]) returning l.*, c.entry)
     select a.entry, l.entry is not null as written, ",
    row_columns!(),
    " from a left join u l on l.entry = a.entry left join {m} m on m.id = 1"
);

/// Inserts the first rows of names, with tokens above those of all rows that were removed.
const INSERT: &str = concat!(
    "with ",
    claims!(),
    ",
     i as (
         insert into {t} (name, holder, token, since, expires_at, info, place)
         select w.name, w.holder, f.floor + 1, clock_timestamp(),
             clock_timestamp() + w.ttl * interval '1 microsecond', w.info, pg_backend_pid() || ':' || w.key
         from w, (select floor from {m} where id = 1 for share) f
         order by w.name
         on conflict do nothing returning *)
     select w.entry, ",
    row_columns!(),
    " from i l join w on w.name = l.name, {m} m where m.id = 1"
);

/// The row of a holder whose lock is on this connection.
const READ_OWN_ROW: &str = concat!(
    "select ",
    row_columns!(),
    " from {t} l, {m} m where m.id = 1 and l.name = $1 and l.holder = $2
     and exists (select from ",
    held_locks!(),
    " k where k.place = l.place and k.pid = pg_backend_pid())"
);

/// The heartbeat: of the names `$1`, held for the holders `$2`, returns those whose row now has another holder. Any
/// reply proves that the locks are held, because only an unlock on this connection or its end releases them.
const HEARTBEAT: &str = "
     select w.entry, l.revoked,
         (date_part('epoch', l.expires_at - clock_timestamp()) * 1000000)::bigint as remaining
     from unnest($1::text[], $2::text[]) with ordinality as w(name, holder, entry)
     left join {t} l on l.name = any (array[w.name])
     where l.holder is distinct from w.holder";

/// Removes the holders `$2` from the rows of the names `$1`, and unlocks the keys `$3` and `$4`. A locked row is
/// skipped, and its lock stays held. The commit is not synced, because a crash ends all advisory locks anyway.
const RELEASE: &str = concat!(
    "with w as materialized (
         select * from unnest($1::text[], $2::text[], $3::text[], $4::bigint[], $5::bigint[])
             with ordinality as w(name, holder, key, number, token, entry)),
     c as materialized (
         select w.* from w join {t} l on l.name = any (array[w.name]) and l.holder = w.holder and l.token <= w.token
         where l.name = any ($1::text[])
         for no key update of l skip locked),
     u as (
         update {t} l set holder = null, info = null, revoked = false, place = null
         from c w where l.name = any (array[w.name]) and l.holder = w.holder and l.name = any ($1::text[])
         returning w.entry, set_config('synchronous_commit', 'off', true), ",
    with_key!("pg_advisory_unlock"),
    ")
     select u.entry, false as locked from u
     union all
     select w.entry, true from w join {t} l on l.name = any (array[w.name]) and l.holder = w.holder
     where l.name = any ($1::text[]) and l.token <= w.token and w.entry not in (select u.entry from u)"
);

const UNLOCK: &str =
    concat!("select ", with_key!("pg_advisory_unlock"), " from unnest($1::text[], $2::bigint[]) as w(key, number)");

/// Returns the holder of a key. If no row matches the lock, it belongs to another program.
const INSPECT: &str = concat!(
    "select ",
    row_columns!(),
    " from ",
    held_locks!(),
    " k cross join {m} m left join {t} l on l.name = $1 and l.place = k.place and l.holder is not null
     where m.id = 1 and k.key = $2"
);

/// `is true` makes the planner hash the locks once. Since it expects few, a join would scan all of them for each row.
const LIST: &str = concat!(
    "select l.name, ",
    row_columns!(),
    " from {t} l, {m} m where m.id = 1 and l.name > $1 and l.holder is not null
     and (l.place in (select k.place from ",
    held_locks!(),
    " k)) is true
     order by l.name limit $2"
);

/// Consumes a token and writes a placeholder holder. The connection keeps the lock until it notices, and while the
/// holder's lease may be valid.
const REVOKE: &str = concat!(
    "with o as materialized (
         select * from {t} l where name = $1 and holder = $2
         and exists (select from ",
    held_locks!(),
    " k where k.place = l.place) for update of l),
     u as (
         update {t} l set holder = $3, token = l.token + 1, revoked = true,
             expires_at = clock_timestamp() + (o.expires_at - o.since), since = clock_timestamp()
         from o where l.name = o.name returning l.token, l.expires_at)
     select u.token as used,
         (date_part('epoch', u.expires_at - clock_timestamp()) * 1000000)::bigint as free_in, ",
    row_columns!(),
    " from o l, u, {m} m where m.id = 1"
);

/// Returns the backend that has the lock at the place `$1`, if there still is one.
const PROBE: &str = concat!("select k.pid from ", held_locks!(), " k where k.place = $1");

/// Terminates the backend `{pid}`, if it still has the lock at the place `$1`.
const TERMINATE: &str = concat!("select pg_terminate_backend({pid}) from ", held_locks!(), " k where k.place = $1");

/// Returns the statement that terminates a holder's backend. Pgpool-II detaches the primary when a backend ends, unless
/// it has seen the process ID as a constant in a simple message.
pub(super) fn terminate(pid: i32) -> Statement {
    Statement::new("ending a lease", TERMINATE.replace("{pid}", &pid.to_string())).unprepared()
}

/// Consumes a token and removes the holder from the row. The connection releases the lock when it notices.
const EVICT: &str = concat!(
    "with o as materialized (
         select * from {t} l where name = $1 and holder = $2
         and exists (select from ",
    held_locks!(),
    " k where k.place = l.place) for update of l),
     u as (
         update {t} l set holder = null, info = null, place = null, revoked = false, token = l.token + 1
         from o where l.name = o.name returning l.token)
     select u.token as used, 0::bigint as free_in, l.place, ",
    row_columns!(),
    " from o l, u, {m} m where m.id = 1"
);

/// True if pruning may remove the old row `l`. Heartbeats do not extend a row, so an old one can still be held. A grant
/// that is too recent for this reading of the locks has changed the token since the snapshot `w`.
const IS_UNUSED: &str = concat!(
    "(l.place in (select k.place from ",
    held_locks!(),
    " k)) is not true and ((l.name, l.token) in (select w.name, w.token from w)) is true"
);

impl AdvisoryStatements {
    pub(crate) fn new(table: &Table) -> AdvisoryStatements {
        let make = |action, sql: &str| Statement::new(action, table.with_names(sql));
        let write = |action, sql: &str| Statement::write(action, table, sql);
        AdvisoryStatements {
            acquire: write("acquiring a lock", ACQUIRE),
            insert: write("acquiring a lock", INSERT),
            read_own_row: make("acquiring a lock", READ_OWN_ROW),
            heartbeat: make("renewing", HEARTBEAT),
            release: make("releasing a lock", RELEASE),
            unlock: make("releasing a lock", UNLOCK),
            inspect: make("inspecting a lock", INSPECT),
            contention: write("acquiring a lock", INSPECT),
            list: make("listing locks", LIST),
            revoke: write("ending a lease", REVOKE),
            probe: make("ending a lease", PROBE),
            evict: write("ending a lease", EVICT),
            prune: prune_after(table, false, IS_UNUSED),
        }
    }
}
