//! The SQL for lease rows. Each statement checks and acts in one step.
//!
//! Each is a separate READ COMMITTED transaction, so a statement that waited for a row re-evaluates its conditions on
//! the new version. Statements that grant never wait. Times come from the server's clock when the row is read, because
//! `now()` would be the start of the transaction.
//!
//! Statements about one name are [batched](crate::layout::batched). The exceptions are those that break a lease. They
//! have to wait for a fenced transaction, and would keep the other names of a batch locked meanwhile.

mod grants;
mod runs;
mod shares;

use lock_sql::{ByTurn, CommonStatements, LeaseStatements, MAX_AHEAD, Turn};

use crate::config::table::Table;
use crate::layout::batched::change_rows;
use crate::layout::queue::{for_turn, notify_end};
use crate::layout::record::row_columns;
use crate::layout::statement::{Key, Statement};

/// The statements for one table.
pub(crate) struct Statements {
    pub(crate) common: CommonStatements<Statement>,
    pub(crate) request: ByTurn<Statement>,
    pub(crate) insert: Statement,
    pub(crate) admit: Statement,
    pub(crate) release: Statement,
    /// Its commit waits neither for the disk nor for a standby.
    pub(crate) release_unsynced: Statement,
    pub(crate) connection_limits: Statement,
    pub(crate) take_over: ByTurn<Statement>,
    pub(crate) grant: ByTurn<Statement>,
    pub(crate) insert_free: Statement,
    pub(crate) mark: Statement,
    pub(crate) register_waiter: Statement,
    pub(crate) register_share_waiter: Statement,
    pub(crate) renew: Statement,
    pub(crate) renew_shares: Statement,
    pub(crate) release_share: Statement,
    /// It does not read the queue table, and so wakes only the waiters that have registered.
    pub(crate) release_share_unqueued: Statement,
    pub(crate) downgrade: Statement,
    pub(crate) upgrade: Statement,
    pub(crate) announce: Statement,
    /// Prunes the rows after those that any process visited last.
    pub(crate) prune_next: Vec<Statement>,
}

/// Grants a lock that is free, has expired, or is the claim's own; else returns the row of its
/// holder. Nothing is returned for a name that has no row yet. Rows that another transaction has
/// locked are skipped: a statement that waits could be granted after its caller gave up. The claims
/// of a batch have different names. `granted` is null if the name is reserved for waiters.
const REQUEST: &str = concat!(
    "with w as {calls: name, holder, ttl bigint, info},
     c as materialized (
         select w.* from w join {t} l on l.name = any (array[w.name])
         where l.holder = w.holder or (l.holder is null or l.expires_at <= clock_timestamp()) and not {is_reserved}
         for update of l skip locked),
     u as (
         update {t} l set
             holder = c.holder,
             token = case when l.holder = c.holder then l.token else l.token + 1 end,
             since = case when l.holder = c.holder then l.since else clock_timestamp() end,
             waited_for = case when l.holder = c.holder then l.waited_for else false end,
             info = c.info,
             revoked = false,
             expires_at = clock_timestamp() + c.ttl * interval '1 microsecond'
         from c where l.name = any (array[c.name])
         returning l.*, c.entry)
     select l.entry, true as granted, ",
    row_columns!(),
    " from u l, {m} m where m.id = 1
     union all
     select w.entry, case when not {is_reserved} then false end as granted, ",
    row_columns!(),
    " from w join {t} l on l.name = any (array[w.name]), {m} m
     where m.id = 1 and w.entry not in (select u.entry from u)"
);

/// Inserts the first row of a name. Its token is above those of all rows that were removed. The
/// floor is read under a lock that pruning waits for, and only if there is no row; a plain upsert
/// could insert too low a token. Rows are inserted in the order of their names, so that two
/// statements cannot deadlock. Only one call learns how many rows were `added`, so that a batch starts at most one step
/// of pruning.
const INSERT: &str = concat!(
    "with w as {calls: name, holder, ttl bigint, info},
     i as (
         insert into {t} (name, holder, token, since, expires_at, info)
         select w.name, w.holder, f.floor + 1, clock_timestamp(),
             clock_timestamp() + w.ttl * interval '1 microsecond', w.info
         from w, (select floor from {m} where id = 1 for share) f
         where (select true from {t} l where l.name = w.name) is null
         order by w.name
         on conflict do nothing
         returning *)
     select w.entry, true as granted, case when row_number() over () = 1 then count(*) over () else 0 end as added, ",
    row_columns!(),
    " from i l join w on w.name = l.name, {m} m where m.id = 1"
);

/// Grants a free lock to a claim that the queue has admitted. It returns no row in any other case, and is cheaper than
/// [`TAKE_OVER`](grants::TAKE_OVER), which handles them all.
const ADMIT: &str = concat!(
    "with w as {calls: name, holder, ttl bigint, info},
     c as materialized (
         select w.* from w where (
             select true from {t} l
             where l.name = w.name and l.holder is null and l.expires_at <> {far} and not {is_reserved}
             for update skip locked)),
     y as (
         update {t} l set
             holder = c.holder, token = l.token + 1, since = clock_timestamp(), waited_for = true, info = c.info,
             revoked = false, expires_at = clock_timestamp() + c.ttl * interval '1 microsecond'
         from c where l.name = any (array[c.name])
         returning l.*, c.ttl, c.entry){dequeue}
     select l.entry, true as granted, ",
    row_columns!(),
    " from y l, {m} m where m.id = 1"
);

/// The connection limits of the server, and of this role and database if they have one.
const CONNECTION_LIMITS: &str = "select current_setting('max_connections')::bigint
            - current_setting('superuser_reserved_connections')::bigint
            - coalesce(current_setting('reserved_connections', true)::bigint, 0) as most,
        (select sum(numbackends) from pg_stat_database)::bigint as used
    union all
    select r.rolconnlimit, (select count(*) from pg_stat_activity a where a.usesysid = r.oid)
    from pg_roles r where r.rolname = session_user and r.rolconnlimit > 0
    union all
    select d.datconnlimit, pg_stat_get_db_numbackends(d.oid)
    from pg_database d where d.datname = current_database() and d.datconnlimit > 0";

/// Registers a waiter on the lease that was seen; returns whether one is registered now. If so, the
/// lock has not been released yet, and the release will send a notification.
///
/// It skips a locked row, behind which it would block the connection for all other names.
const REGISTER_WAITER: &str = "with w as {calls: name, holder},
    h as materialized (
        select w.*, (
            select l.waited_for from {t} l
            where l.name = w.name and l.holder = w.holder and l.expires_at > clock_timestamp()) as waited_for
        from w),
    c as materialized (
        select h.*, case when not h.waited_for then (
            select true from {t} l where l.name = h.name and l.holder = h.holder for no key update skip locked)
            end as registers
        from h),
    u as (update {t} l set waited_for = true from c where l.name = any (array[c.name]) and c.registers)
    select entry, (waited_for or registers) is true as announced, waited_for is not null as held from c";

/// Renews held, unexpired leases. A locked row is skipped so that it does not delay the others, and the caller retries
/// it. The planner expects ten entries where a batch has hundreds, so joining two such lists would take quadratic time.
const RENEW: &str = "with w as materialized (
        select * from unnest($1::text[], $2::text[], $3::bigint[]) with ordinality as w(name, holder, ttl, entry)),
    c as materialized (
        select w.* from w join {t} l on l.name = any (array[w.name]) and l.holder = w.holder
        where l.expires_at > clock_timestamp()
        for no key update of l skip locked),
    u as (
        update {t} l set expires_at = clock_timestamp() + c.ttl * interval '1 microsecond'
        from c where l.name = any (array[c.name]) and l.holder = c.holder
        returning c.entry)
    select u.entry, true as renewed, false as locked from u
    union all
    select w.entry, false, exists (
        select from {t} l where l.name = w.name and l.holder = w.holder and l.expires_at > clock_timestamp())
    from w where w.entry not in (select u.entry from u)";

/// Releases a lock. It sends a notification only if a waiter is registered: all notifications of a
/// server go through one queue. Like every release, it leaves a newer lease of the same holder alone.
const RELEASE: &str = concat!(
    "update {t} set holder = null, info = null, revoked = false
    where name = $1 and holder = $2 and token <= $3
    returning expires_at > clock_timestamp() as changed{unsynced}, ",
    notify_end!("waited_for", "$1", "$2")
);

/// The batch form of [`RELEASE`], which needs a step that skips locked rows.
const RELEASE_BATCH: &str = concat!(
    "with w as {calls: name, holder, token bigint},
    c as materialized (
        select w.* from w join {t} l on l.name = any (array[w.name]) and l.holder = w.holder and l.token <= w.token
        for no key update of l skip locked),
    u as (
        update {t} l set holder = null, info = null, revoked = false
        from c where l.name = any (array[c.name])
        returning c.entry, l.expires_at > clock_timestamp() as held{unsynced}, ",
    notify_end!("l.waited_for", "c.name", "c.holder"),
    "){release_outcomes}"
);

/// Ends a release whose calls are in `u`, unless their rows were missing or locked.
const RELEASE_OUTCOMES: &str = "
    select u.entry, u.held as changed, false as locked from u
    union all
    select w.entry, false, true from w
    where w.entry not in (select u.entry from u)
        and (select true from {t} l where l.name = w.name and l.holder = w.holder and l.token <= w.token)";

/// A column that lets the commit return before it is flushed. The next grant's commit flushes all earlier ones.
const UNSYNCED: &str = ", set_config('synchronous_commit', 'off', true)";

/// Releases a lock. If it was held, the placeholder holder `vacant` blocks it for another `linger` microseconds.
/// Waiters are notified, because its expiry has changed.
const RELEASE_LINGERING: &str = concat!(
    "with w as {calls: name, holder, token bigint, linger bigint, vacant},
    c as materialized (
        select w.*, l.expires_at > clock_timestamp() as held, l.waited_for from w, lateral (
            select l.expires_at, l.waited_for from {t} l
            where l.name = w.name and l.holder = w.holder and l.token <= w.token for no key update {skip_locked}) l),
    u as (
        update {t} l set
            holder = case when c.held then c.vacant end,
            info = case when c.held then l.info end,
            revoked = c.held,
            waited_for = false,
            expires_at =
                case when c.held then clock_timestamp() + c.linger * interval '1 microsecond' else l.expires_at end
        from c where l.name = any (array[c.name])
        returning c.entry, c.held, ",
    notify_end!("c.waited_for", "c.name", "c.holder"),
    "){release_outcomes}"
);

/// Replaces a holder's description, which contains the value. Observers are then also notified of its release.
const PUBLISH: &str = concat!(
    "with w as {calls: name, holder, info},",
    change_rows!(
        "{t}",
        "l.name = w.name and l.holder = w.holder and not l.revoked and l.expires_at > clock_timestamp()",
        "update {t} l set info = c.info, waited_for = true from c where l.name = any (array[c.name])
         returning c.entry, pg_notify({channel}, c.name)"
    )
);

/// Notifies observers of a new holder, and later of its release.
const ANNOUNCE: &str = concat!(
    "with w as {calls: name, holder},",
    change_rows!(
        "{t}",
        "l.name = w.name and l.holder = w.holder",
        "update {t} l set waited_for = true from c where l.name = any (array[c.name])
         returning c.entry, pg_notify({channel}, c.name)"
    )
);

/// Raises the token of a lease that is held and has not expired.
const RAISE: &str = concat!(
    "with w as {calls: name, holder, token bigint},",
    change_rows!(
        "{t}",
        "l.name = w.name and l.holder = w.holder and l.token <= w.token and l.expires_at > clock_timestamp()",
        "update {t} l set token = c.token from c where l.name = any (array[c.name]) returning c.entry"
    )
);

/// For a user who may not read the shares. The row of a semaphore that is in use has no holder.
const INSPECT: &str = concat!(
    "with w as {calls: name}
     select w.entry, ",
    row_columns!(),
    " from w join {t} l on l.name = any (array[w.name]), {m} m
     where m.id = 1 and (l.holder is not null or l.expires_at = {far}) and l.expires_at > clock_timestamp()"
);

const LIST: &str = concat!(
    "select l.name, ",
    row_columns!(),
    " from {t} l, {m} m where m.id = 1 and l.name > $1 and {of_space}
     and (l.holder is not null or l.expires_at = {far}) and l.expires_at > clock_timestamp() order by l.name limit $2"
);

/// Consumes a token, and blocks the name with a placeholder holder until the lease would have expired. It waits for any
/// transaction that this lease fences.
const REVOKE: &str = concat!(
    "with o as materialized (
         select * from {t} where name = $1 and holder = $2 and expires_at > clock_timestamp() for update),
     u as (
         update {t} l set holder = $3, token = l.token + 1, revoked = true from o where l.name = $1
         returning l.token)
     select true as changed, u.token as used, ",
    row_columns!(),
    " from o l, u, {m} m where m.id = 1"
);

/// Consumes a token and frees the name.
const FREE: &str = concat!(
    "with o as materialized (
         select * from {t} where name = $1 and holder = $2 and expires_at > clock_timestamp() for update),
     u as (
         update {t} l set holder = null, info = null, revoked = false, token = l.token + 1 from o where l.name = $1
         returning l.token)
     select true as changed, u.token as used, ",
    notify_end!("l.waited_for", "$1", "$2"),
    ", ",
    row_columns!(),
    " from o l, u, {m} m where m.id = 1"
);

/// One pruning step: of the next `$2` rows by name, removes those unused for `$1` microseconds. The same transaction
/// raises the floor to their tokens, so that no token is issued twice. Locked rows are skipped. A statement that reads
/// the floor waits only for this small step. As a join, `c` would read the whole table for each name after a vacuum that
/// found it empty.
const PRUNE: &str = "with w as materialized (
        select l.name, l.token from {t} l where l.name > {after} order by l.name limit $2),
    c as materialized (
        select l.name, l.token from {t} l
        where l.name = any (array(select w.name from w))
            and l.expires_at < clock_timestamp() - $1 * interval '1 microsecond' and {is_unused}
        for update of l skip locked),
    s as (select case when count(*) < $2 then '' else max(name) end as last from w),
    f as (
        update {m} m set floor = greatest(m.floor, (select max(token) from c)), pruned_to = {pruned_to}
        from s where m.id = 1 and {if_needed}
        returning m.floor),
    d as (
        delete from {t} l using c, f where l.name = any (array[c.name]) and l.token <= f.floor returning 1)
    select s.last, (select count(*) from d) as removed from s";

impl Statements {
    /// Pruning leaves the shares table out without `has_shares`, and inspection without `may_read_shares`.
    pub(crate) fn new(table: &Table, has_shares: bool, may_read_shares: bool) -> Statements {
        let make = |action, sql: &str| Statement::new(action, table.with_names(sql));
        let write = |action, sql: &str| Statement::write(action, table, sql);
        let acquire = |sql: &str, turn, is_exclusive| {
            let action = if is_exclusive { "acquiring a lock" } else { "acquiring a shared lock" };
            let sql = for_turn(&sql.replace("{remove_shares}", grants::REMOVE_SHARES), turn, is_exclusive);
            if turn == Turn::Admitted { write(action, &sql).for_handover() } else { write(action, &sql) }
        };
        let release = |make: &dyn Fn(&'static str, &str) -> Statement, unsynced| {
            let batch = RELEASE_BATCH.replace("{unsynced}", unsynced).replace("{release_outcomes}", RELEASE_OUTCOMES);
            let single = make("releasing a lock", &RELEASE.replace("{unsynced}", unsynced));
            single.for_release().batched_as(&table.with_names(&batch), Key::NameAndHolder)
        };
        let release_share = |wake_fitting: &str| {
            let sql = shares::RELEASE.replace("{wake_fitting}", wake_fitting);
            write("releasing a shared lock", &sql).for_release().batched(Key::NameAndHolder)
        };
        let convert = |sql: &str| {
            write("converting a lease", &sql.replace("{remove_shares}", grants::REMOVE_SHARES)).batched(Key::Name)
        };
        Statements {
            common: common(table, has_shares, may_read_shares),
            request: ByTurn::new(|turn| acquire(REQUEST, turn, true).batched(Key::SharedName)),
            insert: write("acquiring a lock", INSERT).batched(Key::SharedName),
            admit: acquire(ADMIT, Turn::Admitted, true).batched(Key::Name),
            release: release(&write, ""),
            release_unsynced: release(&make, UNSYNCED),
            connection_limits: make("counting connections", CONNECTION_LIMITS),
            take_over: ByTurn::new(|turn| acquire(grants::TAKE_OVER, turn, true).batched(Key::NameAndHolder)),
            grant: ByTurn::new(|turn| acquire(grants::GRANT, turn, false).batched(Key::NameAndHolder)),
            insert_free: make("acquiring a shared lock", grants::INSERT_FREE).batched(Key::None),
            mark: make("waiting for a lock", grants::MARK).batched(Key::Name),
            register_waiter: make("waiting for a lock", REGISTER_WAITER).batched(Key::None),
            register_share_waiter: make("waiting for a lock", shares::REGISTER_WAITER).batched(Key::None),
            renew: write("renewing", RENEW),
            renew_shares: write("renewing", shares::RENEW),
            release_share: release_share(&shares::WAKE_FITTING.replace("{max_ahead}", &MAX_AHEAD.to_string())),
            release_share_unqueued: release_share("0"),
            downgrade: convert(grants::DOWNGRADE),
            upgrade: convert(grants::UPGRADE),
            announce: make("publishing a value", ANNOUNCE).batched(Key::NameAndHolder),
            prune_next: prune(
                table,
                has_shares,
                ["(select pruned_to from {m} where id = 1)", "s.last", "true", "true"],
            ),
        }
    }
}

fn common(table: &Table, has_shares: bool, may_read_shares: bool) -> CommonStatements<Statement> {
    const READING: &str = "reading run records";
    let make = |action, sql: &str| Statement::new(action, table.with_names(sql));
    let write = |action, sql: &str| Statement::write(action, table, sql);
    let of_lease = |[publish, raise, revoke, free]: [&str; 4]| LeaseStatements {
        publish: write("publishing a value", publish).batched(Key::NameAndHolder),
        raise: write("raising a token", raise).batched(Key::NameAndHolder),
        revoke: write("ending a lease", revoke),
        free: write("ending a lease", free),
    };
    let list = |of_space| {
        make("listing locks", &(if may_read_shares { shares::LIST } else { LIST }).replace("{of_space}", of_space))
    };
    let write_runs = |sql: String| write("writing run records", &sql).batched(Key::Name);
    let raise_share = shares::RAISE.replace("{raisable}", shares::RAISABLE);
    let release_lingering = RELEASE_LINGERING.replace("{release_outcomes}", RELEASE_OUTCOMES);
    CommonStatements {
        name: of_lease([PUBLISH, RAISE, REVOKE, FREE]),
        share: of_lease([shares::PUBLISH, &raise_share, shares::REVOKE, shares::FREE]),
        release_lingering: write("releasing a lock", &release_lingering).batched(Key::NameAndHolder),
        inspect: make("inspecting a lock", if may_read_shares { shares::INSPECT } else { INSPECT })
            .for_status()
            .batched(Key::None),
        list_locks: list("l.name >= ' '"),
        list_permits: list("l.name < ' '"),
        prune: prune_after(table, has_shares, "true"),
        // A record may come from a write with an unknown outcome, which its writer is now checking, so it waits for
        // the standbys. The first read does not, so that `status` of a plain lock works while they are down.
        read_runs: vec![
            make(READING, runs::READ).for_status().batched(Key::None),
            write(READING, runs::READ).batched(Key::None),
        ],
        list_runs: make(READING, runs::LIST),
        insert_runs: write_runs(runs::create()),
        update_runs: write_runs(runs::replace()),
        delete_runs: write_runs(runs::delete()),
    }
}

/// Prunes the rows after the name `$3`. An old row `l` stays unless it meets `is_unused`.
pub(crate) fn prune_after(table: &Table, has_shares: bool, is_unused: &str) -> Vec<Statement> {
    prune(table, has_shares, ["$3", "m.pruned_to", "exists (select from c)", is_unused])
}

fn prune(table: &Table, has_shares: bool, [after, pruned_to, if_needed, is_unused]: [&str; 4]) -> Vec<Statement> {
    let make = |sql: &str| {
        let sql = sql.replace("{after}", after).replace("{pruned_to}", pruned_to).replace("{if_needed}", if_needed);
        Statement::new("removing old rows", table.with_names(&sql.replace("{is_unused}", is_unused)))
    };
    has_shares.then_some(shares::PRUNE).into_iter().chain([PRUNE]).map(make).collect()
}
