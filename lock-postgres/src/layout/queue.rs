//! The SQL for the queue table, and the parts that it adds to the statements that grant.

use lock_core::Contention;
use lock_sql::{MAX_AHEAD, QueueStatements, Turn};

use crate::config::table::Table;
use crate::layout::record::row_columns;
use crate::layout::statement::Statement;

/// Delimits the name in the notification of a departure, which ends with the holder. No lock name contains it.
pub(crate) const DEPARTURE_MARK: char = '\u{3}';

/// Follows the holder in that notification if its exclusive lease has ended, so that its successor can proceed.
pub(crate) const END_MARK: char = '!';

/// The columns that announce the end of an exclusive lease, if it is `$awaited`: to those that watch the name, and to
/// the holder's successor in the queue.
macro_rules! notify_end {
    ($awaited:literal, $name:literal, $holder:literal) => {
        concat!(
            "case when ",
            $awaited,
            " then pg_notify({channel}, ",
            $name,
            ") end, case when ",
            $awaited,
            " then pg_notify({channel}, chr(3) || ",
            $name,
            " || chr(3) || ",
            $holder,
            " || '!') end"
        )
    };
}
pub(crate) use notify_end;

const NOTIFY_DEPARTURE: &str = "pg_notify({channel}, chr(3) || z.name || chr(3) || z.holder)";

/// True if an operator has evicted the waiter `{holder}` from the queue of `$1`.
const IS_EVICTED: &str =
    "((select true from {q} z where z.name = chr(4) || $1 and z.holder = {holder} limit 1) is not null)";

const WAITERS: &str = "select z.holder as waiter, z.info as waiter_info,
        (date_part('epoch', clock_timestamp() - z.since) * 1000000)::bigint as waited
    from {q} z where z.name = $1 and z.expires_at > clock_timestamp() order by z.place, z.holder";

/// `{place}` yields the claim's place. A reader's predecessor is the nearest entry that is not a reader.
const READ_POSITION: &str = concat!(
    "with me as ({place}),
     a as materialized (
         select z.holder, z.place, z.most, z.expires_at from {q} z
         where z.name = $1 and (z.place, z.holder) < ((select place from me), $2) and z.expires_at > clock_timestamp()
         order by z.place desc, z.holder desc limit {max_ahead}),
     h as (
         select holder, token, info, revoked, since, expires_at,
             1::bigint as holders, 1::bigint as least_held, holder = $2 as own, 0::bigint as is_share
         from {t} where name = $1 and holder is not null and expires_at > clock_timestamp() and expires_at <> {far}
         union all
         (select holder, token, info, revoked, since, expires_at,
             count(*) over (), min(most) over (), bool_or(holder = $2) over (), 1
         from {s} where name = $1 and token > 0 and expires_at > clock_timestamp() order by expires_at limit 1))
     select ",
    row_columns!(),
    ", l.holders, l.least_held, l.own::int::bigint as own, l.is_share, n.*, f.*,
         {is_evicted}::int::bigint as evicted,
         (select holder from a order by least(most, $3) = 4294967295, place desc, holder desc limit 1) as predecessor
     from {m} m
     cross join (
         select count(*) as ahead, min(most) as least_ahead,
             (date_part('epoch', min(expires_at) - clock_timestamp()) * 1000000)::bigint as lapses_in from a) n
     left join h l on true left join ({waiters} limit 1) f on true
     where m.id = 1"
);

const FIND_PLACE: &str =
    "select coalesce(max(place), 9223372036854775807) as place from {q} where name = $1 and holder = $2";

const TAKE_PLACE: &str = "insert into {q} (name, holder, place, most, since, expires_at, info)
    select $1, $2, (select coalesce(max(place), 0) + 1 from {q} where name = $1), $3, clock_timestamp(),
        clock_timestamp() + $5 * interval '1 microsecond', $4
    where not {is_evicted}
    on conflict (name, holder) do update set expires_at = excluded.expires_at returning place";

/// It finds each row by its key, so a long transaction's dead versions of the other entries do not slow it down.
const EXTEND: &str = "update {q} set expires_at = clock_timestamp() + $3 * interval '1 microsecond'
    where name = $1 and holder = $2 and not {is_evicted}
        and exists (select from {q} p where p.name = $1 and p.holder = $4 and p.expires_at > clock_timestamp())
        and (exists (select from {t} l where l.name = $1 and l.holder = $5)
            or exists (select from {s} h where h.name = $1 and h.holder = $5))
    returning true as changed";

const LEAVE: &str = "delete from {q} z where z.name in ($1, chr(4) || $1) and z.holder = $2 returning {notify}";

/// It also removes a waiting writer's mark.
const EVICT: &str = "with d as (
        delete from {q} z where z.name = $1 and z.holder = $2 and z.expires_at > clock_timestamp()
        returning z.*, {notify}),
    k as (delete from {s} h using d where h.name = $1 and h.holder = d.holder and h.token = 0),
    i as (
        insert into {q} (name, holder, place, most, since, expires_at)
        select chr(4) || name, holder, place, most, since, clock_timestamp() from d on conflict do nothing)
    select exists (select from d) as changed";

const PRUNE: &str = "delete from {q} where (name, holder) in (
    select name, holder from {q} where expires_at < clock_timestamp() - $1 * interval '1 microsecond'
    for update skip locked)";

/// Deletes the entries of the `{served}` holders, and the lapsed entries that they passed.
const DEQUEUE: &str = ",
    gone as (delete from {q} z where z.name = $1 and z.holder in ({served}) returning z.place,
        case when {tells_successor} then {notify} end),
    passed as (
        delete from {q} where name = $1 and holder = any (array(
            select z.holder from {q} z
            where z.name = $1 and z.place < (select max(place) from gone) and z.expires_at <= clock_timestamp()
            for update skip locked)))";

pub(crate) fn statements(table: &Table) -> QueueStatements<Statement> {
    let make = |action, sql: &str| {
        let sql = sql.replace("{is_evicted}", &IS_EVICTED.replace("{holder}", "$2"));
        Statement::new(action, table.with_names(&sql.replace("{notify}", NOTIFY_DEPARTURE)))
    };
    let position = READ_POSITION.replace("{waiters}", WAITERS).replace("{max_ahead}", &MAX_AHEAD.to_string());
    let look = || make("waiting for a lock", &position.replace("{place}", FIND_PLACE));
    QueueStatements {
        look: look(),
        look_ahead: look(),
        enter: make("entering the queue", &position.replace("{place}", TAKE_PLACE)),
        extend: make("waiting for a lock", EXTEND),
        leave: make("leaving the queue", LEAVE),
        evict: make("evicting a waiter", EVICT),
        waiters: make("listing waiters", WAITERS),
        prune: make("removing old rows", PRUNE),
    }
}

/// Fills in the queue's part of a statement that grants the lock `name` to the holders that `served` selects.
///
/// `{is_reserved}` is true if waiters or an eviction keep the claim out, `{is_awaited}` if the release must be
/// announced to the next waiter, and `{dequeue}` follows the last common table expression.
///
/// Every notification wakes all listening backends. So the grant of an exclusive lease sends none, and leaves that to
/// the release. The exception is a lease that can expire before the successor next extends its entry.
pub(crate) fn for_turn(sql: &str, turn: Turn, name: &str, served: &str, is_exclusive: bool) -> String {
    // As `exists`, the planner could hash the whole table.
    let has_entry = format!(
        "((select true from {{q}} z where z.name = {name} and z.expires_at > clock_timestamp() limit 1) is not null)"
    );
    let is_evicted = IS_EVICTED.replace("{holder}", if is_exclusive { "$2" } else { "any ($2)" });
    let (is_reserved, is_awaited, dequeue) = match turn {
        Turn::Unqueued => ("false", "false", ""),
        Turn::Newcomer => (&*has_entry, "false", ""),
        Turn::Admitted => (&*is_evicted, "true", DEQUEUE),
    };
    let tells_successor =
        if is_exclusive { format!("$3 < {}", (Contention::ENTRY_TTL / 2).as_micros()) } else { "true".to_owned() };
    let dequeue = dequeue.replace("{served}", served).replace("{tells_successor}", &tells_successor);
    let sql = sql.replace("{is_reserved}", is_reserved).replace("{is_awaited}", is_awaited);
    sql.replace("{dequeue}", &dequeue.replace("{notify}", NOTIFY_DEPARTURE))
}
