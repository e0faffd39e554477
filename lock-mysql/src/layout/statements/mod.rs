//! The SQL for lease rows. Each step checks and acts atomically.
//!
//! A single statement is a separate transaction. At every isolation level, it reads the current version of the rows
//! that it changes. `utc_timestamp(6)` is the statement's start time. That is after it was sent, so no lease expires
//! while its holder considers it valid, and never in the future, so no live lease looks expired. It is the server's
//! clock in UTC, regardless of the session's time zone, and replicates under every binary log format.

pub(crate) mod batches;
pub(crate) mod emptied;
mod grants;
mod lists;
pub(crate) mod runs;
mod shares;

use lock_sql::{ByTurn, CommonStatements, LeaseStatements, Turn};

use self::emptied::Marks;
use crate::layout::queue::{admit, for_turn, is_reserved};
use crate::layout::record::row_columns;
use crate::layout::statement::{ListForm, Statement};

/// The statements of a store.
pub(crate) struct Statements {
    pub(crate) common: CommonStatements<Statement>,
    pub(crate) marks: Marks,
    pub(crate) request: ByTurn<Statement>,
    pub(crate) look: ByTurn<Statement>,
    pub(crate) commit_probe: Statement,
    pub(crate) insert_and_request: Statement,
    pub(crate) grant: ByTurn<Granting>,
    pub(crate) take_over: ByTurn<Granting>,
    pub(crate) remove_ended: Statement,
    pub(crate) admit: Statement,
    pub(crate) count_connections: Statement,
    pub(crate) count_user_connections: Statement,
    pub(crate) downgrade: Statement,
    pub(crate) upgrade: Statement,
    pub(crate) release: Statement,
    pub(crate) release_share: Statement,
    pub(crate) release_fenced_share: Statement,
    pub(crate) release_lingering_share: Statement,
    pub(crate) remove_mark: Statement,
    pub(crate) new_realm: Statement,
    /// Prunes the rows after those that any process visited last.
    pub(crate) prune_next: Statement,
}

/// The steps that request a share, or a lock whose name may have shares.
pub(crate) struct Granting {
    pub(crate) request: Statement,
    /// For a name without a row. The insert commits first, because its locks would otherwise be held while the request
    /// waits for other rows, and deadlock with other grants.
    pub(crate) insert_and_request: Statement,
}

/// Grants a lock that is free, has expired, or is the claim's own, provided that the realm is `$6`. The affected row
/// count reports the grant, and `last_insert_id` the token. An update computes its columns from left to right.
const REQUEST: &str = "update {t} set
        token = last_insert_id(if(state = 'held' and holder = $2, token, token + 1)),
        since = if(state = 'held' and holder = $2, since, utc_timestamp(6)),
        holder = $2,
        state = 'held',
        expires_at = timestampadd(microsecond, $3, utc_timestamp(6)),
        info = $4,
        value = $5
    where name = $1
        and ((state = 'held' and holder = $2)
            or (state = 'free' or expires_at <= utc_timestamp(6)) and not {is_reserved} and {name_is_unfenced})
        and (select realm from {m} where id = 1) = $6";

const COUNT_CONNECTIONS: &str = "show global status like 'Threads_connected';
    select @@max_connections as most, @@max_user_connections as most_of_user";

/// Every user can see its own connections.
const COUNT_USER_CONNECTIONS: &str =
    "select count(*) as used from information_schema.processlist where user = substring_index(user(), '@', 1)";

/// Succeeds only if the tables are not locked and the server can commit. A higher floor is harmless.
const COMMIT_PROBE: &str = "start transaction;
    update {t} set token = token where name = '';
    update {s} set token = token where name = '';
    select {had_rows} into @had_rows from {m} where id = 1 for update;
    update {m} set floor = floor + 1, pruned_to = if(@had_rows, {marked(pruned_to)}, pruned_to) where id = 1;
    commit";

/// Returns the row of a name, or only the realm if there is none.
const LOOK: &str = concat!(
    "select ",
    row_columns!(),
    ", {is_reserved} as reserved from {m} m left join {t} l on l.name = $1 where m.id = 1"
);

/// Inserts free rows for the `{names}`, which `{wanted}` also selects. Their token is the floor, which covers the
/// tokens of all removed rows. The floor is read under a lock that pruning waits for. A concurrent insert of the same
/// row is harmless.
///
/// If the table was [`emptied`] by `TRUNCATE` or `DELETE`, the floor jumps past its lost tokens.
/// Fence rows that a `TRUNCATE` left get their leases back, or they would admit former holders forever.
const INSERT_FREE: &str =
    "select {had_rows}, not exists (select 1 from {t}) and ({had_rows} or exists (select 1 from {tf}))
        into @had_rows, @was_emptied from {m} where id = 1;
    start transaction;
    update {m} set floor = floor + @was_emptied * {jump}, pruned_to = {marked(pruned_to)}
        where id = if(@was_emptied or not @had_rows, 1, 0);
    insert ignore into {t} (name, holder, state, token, since, expires_at)
        select name, holder, 'free', token, utc_timestamp(6), utc_timestamp(6) from {tf} where @was_emptied;
    insert ignore into {t} (name, holder, state, token, since, expires_at)
        select w.name, x'00000000000000000000000000000000', 'free', floor, utc_timestamp(6), utc_timestamp(6)
        from {m} join ({wanted}) w
        where id = 1 and not exists (select 1 from {t} l where l.name = w.name) lock in share mode;
    insert ignore into {tf} (name, token, holder) select name, token, holder from {t} where name in ({names});
    commit";

/// The SQL that inserts the first rows of this number of names, which are its values.
pub(crate) fn insert_free(count: usize, marks: Marks) -> String {
    let names: Vec<_> = (1..=count).map(|number| format!("${number}")).collect();
    let rows: Vec<_> = names.iter().map(|name| format!("select {name} as name")).collect();
    marks.expand(INSERT_FREE).replace("{wanted}", &rows.join(" union all ")).replace("{names}", &names.join(", "))
}

/// Releases a lock that is held, unless its token is above `$3`.
const RELEASE: &str = "update {t} set state = 'free', value = null
    where name = $1 and holder = $2 and token <= $3 and state = 'held' and expires_at > utc_timestamp(6)";

/// Releases a lock, which the placeholder holder `$5` then blocks for `$4` microseconds. The holder is kept if it
/// fences a transaction, because changing it would wait for that transaction.
const RELEASE_LINGERING: &str = "update {t} set
        state = 'vacant', holder = if({name_is_unfenced}, $5, holder), value = null,
        expires_at = timestampadd(microsecond, $4, utc_timestamp(6))
    where name = $1 and holder = $2 and token <= $3 and state = 'held' and expires_at > utc_timestamp(6)";

const PUBLISH: &str = "update {t} set value = $3
    where name = $1 and holder = $2 and state = 'held' and expires_at > utc_timestamp(6)";

/// Raises the token of a lease that is held and has not expired.
const RAISE: &str = "update {t} set token = $3
    where name = $1 and holder = $2 and state = 'held' and token <= $3 and expires_at > utc_timestamp(6)";

/// The holders of a name, in both tables.
const INSPECT: &str = concat!(
    "select ",
    row_columns!(),
    " from {m} m join {t} l on l.name = $1
      where m.id = 1 and l.state not in ('free', 'shared') and l.expires_at > utc_timestamp(6)
      union all
      select ",
    row_columns!(),
    " from {m} m join {s} l on l.name = $1 where m.id = 1 and l.expires_at > utc_timestamp(6) order by token"
);

/// The holders of the next `$2` names after `$1`, in both tables.
const LIST: &str = concat!(
    "select ",
    row_columns!(),
    " from (select n.name from {t} n where n.name > $1 and {of_space} and n.expires_at > utc_timestamp(6)
              and (n.state not in ('free', 'shared') or n.state = 'shared' and exists (
                  select 1 from {s} h where h.name = n.name and h.expires_at > utc_timestamp(6)))
              order by n.name limit $2) n
      join {m} m on m.id = 1 join {t} l on l.name = n.name
      where l.state not in ('free', 'shared') and l.expires_at > utc_timestamp(6)
      union all
      select ",
    row_columns!(),
    " from (select n.name from {t} n where n.name > $1 and {of_space} and n.expires_at > utc_timestamp(6)
              and (n.state not in ('free', 'shared') or n.state = 'shared' and exists (
                  select 1 from {s} h where h.name = n.name and h.expires_at > utc_timestamp(6)))
              order by n.name limit $2) n
      join {m} m on m.id = 1 join {s} l on l.name = n.name
      where l.expires_at > utc_timestamp(6)
      order by name, token"
);

/// Consumes a token, ends the lease of the holder `$2` with `{change}`, and returns the old row. It waits for any
/// transaction that this lease fences.
const EVICT: &str = concat!(
    "start transaction;
     select count(*) into @found from {t} where name = $1 for update;
     select ",
    row_columns!(),
    " from {m} m join {t} l on l.name = $1 where m.id = 1 and l.holder = $2 and l.state not in ('free', 'shared')
         and l.expires_at > utc_timestamp(6);
     update {t} set token = token + 1, {change}, value = null
         where name = $1 and holder = $2 and state not in ('free', 'shared') and expires_at > utc_timestamp(6);
     commit"
);

const NEW_REALM: &str = "update {m} set realm = $1 where id = 1";

/// One pruning step: of the next `$2` rows by name, removes those unused for `$1` microseconds. The same transaction
/// raises the floor to their tokens, so that no token is issued twice. Inserts wait for the floor, and so for this
/// small step.
///
/// A shared name without shares is freed. That takes three statements, because a statement that waits for a row still
/// sees the shares from its start, and would miss the share of the holder that it waited for. The first locks the
/// shared names and sets an expiry that only this transaction sees, so the other two skip names that became shared
/// meanwhile.
const PRUNE: &str = "start transaction;
    select {after}, {had_rows} into @after, @had_rows from {m} where id = 1 for update;
    select count(*), max(name) into @seen, @last
        from (select name from {t} where name > @after order by name limit $2) n;
    delete from {s} where name > @after and name <= @last and {is_idle};
    update {t} set expires_at = since where name > @after and name <= @last and state = 'shared';
    update {t} set state = 'free'
        where name > @after and name <= @last and state = 'shared' and expires_at <> {far}
            and not exists (select 1 from {s} h where h.name = {t}.name);
    update {t} set expires_at = {far}
        where name > @after and name <= @last and state = 'shared' and expires_at <> {far};
    select coalesce(max(token), 0) into @highest from {t} where name > @after and name <= @last and {is_idle};
    update {m} set floor = greatest(floor, @highest) where id = 1;
    delete from {t} where name > @after and name <= @last and {is_idle} and token <= @highest;
    set @removed = row_count(), @last = if(@seen < $2, '', @last);
    select @removed as removed, @last as last;
    select not exists (select 1 from {t}) and not exists (select 1 from {tf}) into @is_empty;
    update {m} set pruned_to = if(@is_empty and (@removed or not @had_rows), x'00', {marked(@last)}) where id = 1;
    commit";

/// The condition for a row whose last lease ended `$1` microseconds ago.
const IS_IDLE: &str = "expires_at < timestampadd(microsecond, -$1, utc_timestamp(6))";

impl Statements {
    /// `catch_up` is the session setting with which run records are read.
    pub(crate) fn new(catch_up: Option<(&str, &str)>, logs_statements: bool, marks: Marks) -> Statements {
        let request = |turn| match turn {
            Turn::Newcomer if logs_statements => {
                for_turn(&format!("{{read_queue}}{}", REQUEST.replace("{is_reserved}", "@reserved")), turn)
            }
            _ => REQUEST.replace("{is_reserved}", &is_reserved(turn)),
        };
        // With statement logging, a change of several rows would lock the gaps between them.
        let listed =
            |statement: Statement, form: ListForm| statement.with_list_form((!logs_statements).then_some(form));
        let granting = |action, sql, list_form: fn(Turn) -> ListForm, turn| {
            let sql = grants::expand(&for_turn(sql, turn));
            let insert_list = marks.expand(INSERT_FREE).replace("{wanted}", "{calls: name}");
            let mut inserting = list_form(turn);
            inserting.sql = format!("{insert_list};{}", inserting.sql);
            Granting {
                request: listed(make(action, &sql), list_form(turn)),
                insert_and_request: listed(make(action, &format!("{};{sql}", insert_free(1, marks))), inserting),
            }
        };
        Statements {
            common: common(catch_up, marks),
            marks,
            request: ByTurn::new(|turn| make("acquiring a lock", &request(turn)).followed_by_read()),
            look: ByTurn::new(|turn| make("acquiring a lock", &LOOK.replace("{is_reserved}", &is_reserved(turn)))),
            commit_probe: make("acquiring a lock", &marks.expand(COMMIT_PROBE)),
            insert_and_request: make(
                "acquiring a lock",
                &format!("{};{}", insert_free(1, marks), request(Turn::Unqueued)),
            ),
            grant: ByTurn::new(|turn| granting("acquiring a shared lock", grants::GRANT, lists::grant, turn)),
            take_over: ByTurn::new(|turn| granting("acquiring a lock", grants::TAKE_OVER, lists::take_over, turn)),
            remove_ended: listed(make("removing expired shared locks", grants::REMOVE_ENDED), lists::remove_ended()),
            admit: make("acquiring a lock", &admit(REQUEST)),
            count_connections: make("counting connections", COUNT_CONNECTIONS),
            count_user_connections: make("counting connections", COUNT_USER_CONNECTIONS),
            downgrade: make("converting a lease", &grants::expand(grants::DOWNGRADE)),
            upgrade: make("converting a lease", &grants::expand(grants::UPGRADE)),
            release: make("releasing a lock", RELEASE),
            release_share: listed(make("releasing a shared lock", shares::RELEASE), lists::release()),
            release_fenced_share: make("releasing a shared lock", shares::RELEASE_FENCED),
            release_lingering_share: make("releasing a shared lock", shares::RELEASE_LINGERING),
            remove_mark: make("releasing a lock", shares::REMOVE_MARK),
            new_realm: make("starting a new realm", NEW_REALM),
            prune_next: prune("pruned_to", marks),
        }
    }
}

fn common(catch_up: Option<(&str, &str)>, marks: Marks) -> CommonStatements<Statement> {
    let of_lease = |publish, raise, evict: &str, [revoke, free]: [&str; 2]| LeaseStatements {
        publish: make("publishing a value", publish),
        raise: make("raising a token", raise),
        revoke: make("ending a lease", &evict.replace("{change}", revoke)),
        free: make("ending a lease", &evict.replace("{change}", free)),
    };
    let revoke_share = "update {s} set state = 'vacant', holder = $3, token = @used, value = null";
    let list = |of_space| make("listing locks", &LIST.replace("{of_space}", of_space));
    CommonStatements {
        name: of_lease(PUBLISH, RAISE, EVICT, ["state = 'vacant', holder = $3", "state = 'free'"]),
        share: of_lease(shares::PUBLISH, shares::RAISE, shares::EVICT, [revoke_share, "delete from {s}"]),
        release_lingering: make("releasing a lock", RELEASE_LINGERING),
        inspect: make("inspecting a lock", INSPECT),
        list_locks: list("n.name >= ' '"),
        list_permits: list("n.name < ' '"),
        prune: vec![prune("$3", marks)],
        read_runs: vec![runs::read(runs::READ, catch_up)],
        list_runs: runs::read(runs::LIST, catch_up),
        insert_runs: runs::write(runs::INSERT),
        update_runs: runs::write(runs::UPDATE),
        delete_runs: runs::write(runs::DELETE),
    }
}

fn make(action: &'static str, sql: &str) -> Statement {
    Statement::new(action, sql.replace("{is_held}", shares::IS_HELD))
}

fn prune(after: &str, marks: Marks) -> Statement {
    make("removing old rows", &marks.expand(PRUNE).replace("{after}", after).replace("{is_idle}", IS_IDLE))
}
