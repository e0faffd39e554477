//! The SQL for the queue table, and the parts that it adds to the statements that grant.
//!
//! With statement logging, a subquery of a change locks the rows and gaps that it reads. The queue is therefore read by
//! `select … into`, which locks nothing, and its rows are written by their full key.

use lock_sql::{MAX_AHEAD, QueueStatements, Turn};

use crate::layout::record::row_columns;
use crate::layout::statement::Statement;

/// Fails unless the table exists and the user has all privileges on it. It changes nothing.
pub(crate) const PROBE: &str = "explain insert into {q} select * from {q} z where false;
    explain update {q} set most = 0 where false;
    explain delete from {q} where false";

/// True if the lock `$1` has a live entry.
const HAS_WAITERS: &str = "exists (select 1 from {q} z where z.name = $1 and z.expires_at > utc_timestamp(6))";

/// The row name of the markers of evicted waiters. A semaphore's longest name leaves no room for the prefix.
const MARKER: &str = "left(concat(x'04', $1), 513)";

const IS_EVICTED: &str = "exists (select 1 from {q} z where z.name = {marker} and z.holder = $2)";

/// True if one of the `{holders}` was evicted from the lock `$1`, or is behind a lapsed entry.
const NEEDS_QUEUE: &str = "(exists (select 1 from {q} z where z.name = {marker} and field(z.holder, {holders}))
    or (select min(z.place) from {q} z where z.name = $1 and z.expires_at <= utc_timestamp(6))
        < (select max(z.place) from {q} z where z.name = $1 and field(z.holder, {holders})))";

/// True if an entry, live or lapsed, is ahead of that of `$2`.
const IS_BEHIND: &str = "exists (select 1 from {q} z where z.name = $1 and z.place < {place})";

const WAITERS: &str = "select lower(hex(holder)) as waiter, info as waiter_info,
        timestampdiff(microsecond, since, utc_timestamp(6)) as waited
    from {q} where name = $1 and expires_at > utc_timestamp(6) order by place, holder";

const READ_POSITION: &str = concat!(
    "select ",
    row_columns!(),
    ", 1 as holders, 1 as least_held, l.holder = $2 as own from {m} m join {t} l on l.name = $1
     where m.id = 1 and l.state not in ('free', 'shared') and l.expires_at > utc_timestamp(6);
     select ",
    row_columns!(),
    ", n.*, 1 as is_share from {m} m
     join (select count(*) as holders, min(most) as least_held, max(holder = $2) as own
         from {s} where name = $1 and expires_at > utc_timestamp(6)) n
     join {s} l on l.name = $1 and l.holder = (
         select holder from {s} where name = $1 and expires_at > utc_timestamp(6) order by expires_at limit 1)
     where m.id = 1;
     {ahead};
     {waiters} limit 1"
);

const AHEAD: &str = "select count(*) as ahead, min(most) as least_ahead,
        timestampdiff(microsecond, utc_timestamp(6), min(expires_at)) as lapses_in, {is_evicted} as evicted{name_state}
    from (select most, expires_at from {q}
        where name = $1 and place <= {place} and (place < {place} or holder < $2) and expires_at > utc_timestamp(6)
        order by place desc limit {max_ahead}) a";

/// The columns with which a poll needs no second statement for the holders.
const NAME_STATE: &str = ",
    (select state not in ('free', 'shared') and expires_at > utc_timestamp(6) from {t} where name = $1) as is_taken,
    (select state = 'shared' from {t} where name = $1) as may_be_shared";

const PLACE: &str = "coalesce((select o.place from {q} o where o.name = $1 and o.holder = $2), 9223372036854775807)";

const TAKE_PLACE: &str = "insert into {q} (name, holder, place, most, since, expires_at, info)
    select $1, $2, n.highest + 1, $3, utc_timestamp(6), timestampadd(microsecond, $5, utc_timestamp(6)), $4
    from (select coalesce(max(place), 0) as highest, {is_evicted} as evicted from {q} y where y.name = $1) n
    where not n.evicted
    on duplicate key update expires_at = timestampadd(microsecond, $5, utc_timestamp(6))";

/// The same with statement logging. It is a transaction so that a proxy sends all of it to the primary.
const TAKE_PLACE_LOGGED: &str = "start transaction;
    select coalesce(max(place), 0) + 1, {is_evicted} into @place, @evicted from {q} where name = $1;
    insert into {q} (name, holder, place, most, since, expires_at, info)
        select $1, $2, @place, $3, utc_timestamp(6), timestampadd(microsecond, $5, utc_timestamp(6)), $4
        from dual where not @evicted
        on duplicate key update expires_at = timestampadd(microsecond, $5, utc_timestamp(6));
    commit";

const EXTEND: &str =
    "update {q} set expires_at = timestampadd(microsecond, $3, utc_timestamp(6)) where name = $1 and holder = $2";

const LEAVE: &str = "delete from {q} where name in ($1, {marker}) and holder = $2";

/// It also removes a waiting writer's mark.
const EVICT: &str = "start transaction;
    update {t} set wanted_by = null, wanted_until = null where name = $1 and wanted_by = $2;
    select count(*) into @found from {q} where name = $1 and holder = $2 and expires_at > utc_timestamp(6) for update;
    delete from {q} where name = {marker} and holder = $2 and @found;
    update {q} set name = {marker}, expires_at = utc_timestamp(6) where name = $1 and holder = $2 and @found;
    commit";

const PRUNE: &str = "delete from {q} where expires_at < timestampadd(microsecond, -$1, utc_timestamp(6))";

/// Deletes the entry of a claim that was served, and the lapsed entries that it passed. The range is only locked if
/// there are any, and the transaction waits for no lease afterwards.
const DEQUEUE: &str = "select coalesce(max(place), 0) into @place from {q}
        where name = $1 and holder = $2 and (@granted or @whole or @shared);
    select count(*) into @passed from {q} where name = $1 and place < @place and expires_at <= utc_timestamp(6);
    delete from {q} where name = $1 and holder = $2 and @place > 0;
    delete from {q} where name = $1 and place < @place and expires_at <= utc_timestamp(6) and @passed > 0;";

/// Deletes the entries of a list's granted claims. The join finds each by its key. A scan would wait for the entries
/// of other transactions.
const DEQUEUE_LIST: &str = "delete {q} from ({calls: name, holder}) c
    straight_join {q} force index (primary) on {q}.name = c.name and {q}.holder = c.holder
    where @granted & c.call_bit;";

pub(crate) fn statements(logs_statements: bool) -> QueueStatements<Statement> {
    let make = |action, sql: &str| Statement::new(action, expand(sql));
    let ahead = AHEAD.replace("{max_ahead}", &MAX_AHEAD.to_string());
    let position = READ_POSITION.replace("{waiters}", WAITERS).replace("{ahead}", &ahead.replace("{name_state}", ""));
    let take_place = if logs_statements { TAKE_PLACE_LOGGED } else { TAKE_PLACE };
    QueueStatements {
        enter: make("entering the queue", &format!("{take_place}; {position}")),
        look: make("waiting for a lock", &position),
        look_ahead: make("waiting for a lock", &ahead.replace("{name_state}", NAME_STATE)).hint(),
        extend: make("waiting for a lock", EXTEND),
        leave: make("leaving the queue", LEAVE),
        evict: make("evicting a waiter", EVICT),
        waiters: make("listing waiters", WAITERS),
        prune: make("removing old rows", PRUNE),
    }
}

/// Returns the SQL that reads the `holder` and the limit, `most`, of the first live entries of the name `$1`.
pub(crate) fn front() -> String {
    format!(
        "select holder, most from {{q}} where name = $1 and expires_at > utc_timestamp(6)
         order by place, holder limit {MAX_AHEAD}"
    )
}

fn expand(sql: &str) -> String {
    sql.replace("{is_evicted}", IS_EVICTED).replace("{marker}", MARKER).replace("{place}", PLACE)
}

/// The condition that waiters, or its eviction, keep the claim of `$2` from the lock `$1`.
pub(crate) fn is_reserved(turn: Turn) -> String {
    match turn {
        Turn::Unqueued => "false".to_owned(),
        Turn::Newcomer => HAS_WAITERS.to_owned(),
        Turn::Admitted => expand(IS_EVICTED),
    }
}

/// Turns the `update` that grants a lock into a step for the first waiter, which also deletes its entry. If there are
/// lapsed entries to delete too, it grants nothing.
pub(crate) fn admit(request: &str) -> String {
    let grant = request.replace("{is_reserved}", &expand(&format!("({IS_EVICTED} or {IS_BEHIND})")));
    format!("start transaction; {grant}; delete from {{q}} where name = $1 and holder = $2 and row_count() > 0; commit")
}

/// Fills in the queue's part of a step that grants the lock `$1` to `$2`: `{read_queue}` may set `@reserved`.
pub(crate) fn for_turn(sql: &str, turn: Turn) -> String {
    let read = format!("select {} into @reserved;", is_reserved(turn));
    sql.replace("{read_queue}", if turn == Turn::Unqueued { "" } else { &read })
        .replace("{dequeue}", if turn == Turn::Admitted { DEQUEUE } else { "" })
}

/// The same for a list, which has the conditions `{is_reserved}` and `{needs_queue}` for each name `l.name`.
pub(crate) fn for_turn_of_list(sql: &str, turn: Turn) -> String {
    let (is_reserved, needs_queue, dequeue) = match turn {
        Turn::Unqueued => ("false", "false", ""),
        Turn::Newcomer => (HAS_WAITERS, "false", ""),
        Turn::Admitted => ("false", NEEDS_QUEUE, DEQUEUE_LIST),
    };
    let for_each_name = |condition| expand(condition).replace("$1", "l.name");
    sql.replace("{is_reserved}", &for_each_name(is_reserved))
        .replace("{needs_queue}", &for_each_name(needs_queue))
        .replace("{dequeue}", dequeue)
}
