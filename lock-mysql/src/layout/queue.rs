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

/// True if the lock `{name}` has a live entry.
const HAS_WAITERS: &str = "exists (select 1 from {q} z where z.name = {name} and z.expires_at > utc_timestamp(6))";

const WAITERS: &str = "select lower(hex(holder)) as waiter, info as waiter_info,
        timestampdiff(microsecond, since, utc_timestamp(6)) as waited
    from {q} where name = $1 and expires_at > utc_timestamp(6) order by place, holder";

const STANDING: &str = concat!(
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
        timestampdiff(microsecond, utc_timestamp(6), min(expires_at)) as lapses_in
    from (select most, expires_at from {q}
        where name = $1 and place <= {place} and (place < {place} or holder < $2) and expires_at > utc_timestamp(6)
        order by place desc limit {max_ahead}) a";

const PLACE: &str = "coalesce((select o.place from {q} o where o.name = $1 and o.holder = $2), 9223372036854775807)";

/// It is a transaction so that a proxy sends all of it to the primary.
const TAKE_PLACE: &str = "start transaction;
    select coalesce(max(place), 0) + 1 into @place from {q} where name = $1;
    insert into {q} (name, holder, place, most, since, expires_at, info)
        values ($1, $2, @place, $3, utc_timestamp(6), timestampadd(microsecond, $5, utc_timestamp(6)), $4)
        on duplicate key update expires_at = timestampadd(microsecond, $5, utc_timestamp(6));
    commit";

const LEAVE: &str = "delete from {q} where name = $1 and holder = $2";

const PRUNE: &str = "delete from {q} where expires_at < timestampadd(microsecond, -$1, utc_timestamp(6))";

/// Deletes the entry of a claim that was served, and the lapsed entries that it passed. The range is only locked if
/// there are any, and the transaction waits for no lease afterwards.
const DEQUEUE: &str = "select coalesce(max(place), 0) into @place from {q}
        where name = $1 and holder = $2 and (@granted or @whole or @shared);
    select count(*) into @passed from {q} where name = $1 and place < @place and expires_at <= utc_timestamp(6);
    delete from {q} where name = $1 and holder = $2 and @place > 0;
    delete from {q} where name = $1 and place < @place and expires_at <= utc_timestamp(6) and @passed > 0;";

pub(crate) fn statements() -> QueueStatements<Statement> {
    let ahead = AHEAD.replace("{place}", PLACE).replace("{max_ahead}", &MAX_AHEAD.to_string());
    let standing = STANDING.replace("{waiters}", WAITERS).replace("{ahead}", &ahead);
    QueueStatements {
        enter: Statement::new("entering the queue", format!("{TAKE_PLACE}; {standing}")),
        look: Statement::new("waiting for a lock", standing),
        look_ahead: Statement::new("waiting for a lock", ahead),
        leave: Statement::new("leaving the queue", LEAVE),
        waiters: Statement::new("listing waiters", WAITERS),
        prune: Statement::new("removing old rows", PRUNE),
    }
}

/// The condition that waiters keep a claim from the lock `name`.
pub(crate) fn is_reserved(turn: Turn, name: &str) -> String {
    if turn == Turn::Newcomer { HAS_WAITERS.replace("{name}", name) } else { "false".to_owned() }
}

/// Fills in the queue's part of a step that grants the lock `$1` to `$2`: `{read_queue}` may set `@reserved`.
pub(crate) fn for_turn(sql: &str, turn: Turn) -> String {
    let read = format!("select {} into @reserved;", is_reserved(turn, "$1"));
    sql.replace("{read_queue}", if turn == Turn::Newcomer { &read } else { "" })
        .replace("{dequeue}", if turn == Turn::Admitted { DEQUEUE } else { "" })
}
