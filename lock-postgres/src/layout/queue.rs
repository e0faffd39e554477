//! The SQL for the queue table, and the parts that it adds to the statements that grant.

use lock_core::Contention;
use lock_sql::{MAX_AHEAD, QueueStatements, Turn};

use crate::config::table::Table;
use crate::layout::record::row_columns;
use crate::layout::statement::{Key, Statement};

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

/// True if an operator has evicted the waiter of the call `w`.
const IS_EVICTED: &str =
    "((select true from {q} z where z.name = chr(4) || w.name and z.holder = w.holder) is not null)";

/// True if the name of the call `w` has a waiter. As `exists`, the planner could hash the whole table.
const HAS_WAITER: &str =
    "((select true from {q} z where z.name = w.name and z.expires_at > clock_timestamp() limit 1) is not null)";

/// Like [`HAS_WAITER`], but false for a reader with only readers ahead, which the queue would admit anyway.
///
/// Otherwise a stream of readers could keep the queue alive for ever: each would enter it, only because the one before
/// has just done so. A reader looks at no more entries than its position would, and any other claim at one.
const IS_SHARE_RESERVED: &str = "((
    select count(*) = {max_ahead} or min(least(z.most, w.most)) < 4294967295
    from (
        select z.most from {q} z where z.name = w.name and z.expires_at > clock_timestamp()
        limit case when w.most = 4294967295 then {max_ahead} else 1 end) z) is true)";

macro_rules! waiter_columns {
    () => {
        "z.holder as waiter, z.info as waiter_info,
         (date_part('epoch', clock_timestamp() - z.since) * 1000000)::bigint as waited"
    };
}

const WAITERS: &str = concat!(
    "with w as {calls: name}
     select w.entry, ",
    waiter_columns!(),
    " from w join {q} z on z.name = any (array[w.name]) where z.expires_at > clock_timestamp()
     order by z.place, z.holder"
);

/// The positions of the calls `w`, whose entries are in `me`. A reader's predecessor is the nearest entry that is not
/// a reader.
const READ_POSITION: &str = concat!(
    " select w.entry, p.* from w, lateral (
         with a as materialized ({ahead}),
         h as (
             select holder, token, info, revoked, since, expires_at,
                 1::bigint as holders, 1::bigint as least_held, holder = w.holder as own, 0::bigint as is_share
             from {t}
             where name = w.name and holder is not null and expires_at > clock_timestamp() and expires_at <> {far}
             union all
             (select holder, token, info, revoked, since, expires_at,
                 count(*) over (), min(most) over (), bool_or(holder = w.holder) over (), 1
             from {s} where name = w.name and token > 0 and expires_at > clock_timestamp() order by expires_at limit 1))
         select ",
    row_columns!(),
    ", l.holders, l.least_held, l.own::int::bigint as own, l.is_share, n.*, ",
    waiter_columns!(),
    ", {is_evicted}::int::bigint as evicted,
             (select holder from a order by least(most, w.most) = 4294967295, place desc, holder desc limit 1)
                 as predecessor
         from {m} m
         cross join (
             select count(*) as ahead, min(most) as least_ahead,
                 (date_part('epoch', min(expires_at) - clock_timestamp()) * 1000000)::bigint as lapses_in from a) n
         left join h l on true left join ({first}) z on true
         where m.id = 1) p"
);

/// True if the entry `z` is ahead of the call `w`. A claim without an entry is behind all others.
const IS_AHEAD: &str = "(z.place, z.holder) < (
    coalesce((select me.place from me where me.name = w.name and me.holder = w.holder), 9223372036854775807),
    w.holder)";

const FIND_PLACE: &str = "with w as {calls: name, holder, most bigint}, me as not materialized (select * from {q})";

const TAKE_PLACE: &str = "with w as {calls: name, holder, most bigint, info, ttl bigint},
    me as (
        insert into {q} (name, holder, place, most, since, expires_at, info)
        select w.name, w.holder, (select coalesce(max(place), 0) from {q} where name = w.name) + w.entry, w.most,
            clock_timestamp(), clock_timestamp() + w.ttl * interval '1 microsecond', w.info
        from w where not {is_evicted} order by w.name, w.holder
        on conflict (name, holder) do update set expires_at = excluded.expires_at returning *)";

/// It finds each row by its key, so a long transaction's dead versions of the other entries do not slow it down. If it
/// skips a locked entry, the claim enters again.
const EXTEND: &str = "with w as {calls: name, holder, ttl bigint, predecessor, lease_holder},
    c as materialized (
        select w.* from w where not {is_evicted}
            and (select p.expires_at from {q} p where p.name = w.name and p.holder = w.predecessor) > clock_timestamp()
            and ((select true from {t} l where l.name = w.name and l.holder = w.lease_holder)
                or (select true from {s} h where h.name = w.name and h.holder = w.lease_holder))
            and (select true from {q} z where z.name = w.name and z.holder = w.holder for no key update {skip_locked}))
    update {q} z set expires_at = clock_timestamp() + c.ttl * interval '1 microsecond'
    from c where z.name = any (array[c.name]) and z.holder = c.holder
    returning c.entry, true as changed";

/// `x` has the keys of each claim's entry, and of the marker of its eviction.
const LEAVE: &str = "with w as {calls: name, holder},
    x as (select w.entry, unnest(array[w.name, chr(4) || w.name]) as name, w.holder from w),
    c as materialized (
        select x.*, (
            select true from {q} z where z.name = x.name and z.holder = x.holder for update {skip_locked}) is null
            as locked
        from x where (select true from {q} z where z.name = x.name and z.holder = x.holder)),
    d as (
        delete from {q} z using c where z.name = any (array[c.name]) and z.holder = c.holder and not c.locked
        returning {notify})
    select c.entry, c.locked from c";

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

/// Deletes the entries of the new holders in `y`, and the lapsed entries that they passed. It finds those by their
/// location, because planning another join would slow down every handover behind a pooler.
const DEQUEUE: &str = ",
    gone as (
        delete from {q} z using y where z.name = any (array[y.name]) and z.holder = y.holder
        returning z.name, z.place, case when {tells_successor} then {notify} end),
    passed as (
        delete from {q} where ctid = any (array(
            select p.ctid from (select name, max(place) as place from gone group by name) g, lateral (
                select p.ctid from {q} p
                where p.name = g.name and p.place < g.place and p.expires_at <= clock_timestamp()
                for update skip locked) p)))";

pub(crate) fn statements(table: &Table) -> QueueStatements<Statement> {
    let fill =
        |sql: &str| table.with_names(&sql.replace("{is_evicted}", IS_EVICTED).replace("{notify}", NOTIFY_DEPARTURE));
    let make = |action, sql: &str| Statement::new(action, fill(sql));
    let look = make("waiting for a lock", &position(FIND_PLACE, stored_entries)).batched(Key::None);
    let enter = make("entering the queue", &position(TAKE_PLACE, stored_entries));
    QueueStatements {
        look: look.clone(),
        look_ahead: look,
        enter: enter.batched_as(&fill(&position(TAKE_PLACE, stored_and_new_entries)), Key::NameAndHolder),
        extend: make("waiting for a lock", EXTEND).batched(Key::NameAndHolder),
        leave: make("leaving the queue", LEAVE).batched(Key::NameAndHolder),
        evict: make("evicting a waiter", EVICT),
        waiters: make("listing waiters", WAITERS).for_status().batched(Key::None),
        prune: make("removing old rows", PRUNE),
    }
}

/// Returns a statement that begins with `place`, and then reads each call's position from these `entries`.
fn position(place: &str, entries: fn(&str, &str, u64) -> String) -> String {
    let ahead = entries(IS_AHEAD, "z.place desc, z.holder desc", MAX_AHEAD);
    let first = entries("true", "z.place, z.holder", 1);
    place.to_owned() + &READ_POSITION.replace("{ahead}", &ahead).replace("{first}", &first)
}

/// Selects the first live entries for the name of the call `w` that meet a condition.
fn stored_entries(condition: &str, order: &str, limit: u64) -> String {
    format!(
        "select z.* from {{q}} z where z.name = w.name and z.expires_at > clock_timestamp() and {condition}
         order by {order} limit {limit}"
    )
}

/// Like [`stored_entries`], with those that the other calls of a batch have written, which the table does not show yet.
fn stored_and_new_entries(condition: &str, order: &str, limit: u64) -> String {
    let stored = stored_entries(condition, order, limit);
    format!(
        "select distinct on (z.place, z.holder) z.*
         from (({stored}) union all select z.* from me z where z.name = w.name and {condition}) z
         order by {order}, z.expires_at desc limit {limit}"
    )
}

/// Fills in the queue's part of a statement that grants leases to the calls `w`, and has the new ones in `y`.
///
/// `{is_reserved}` is true if waiters or an eviction keep the claim out, `{is_awaited}` if the release must be
/// announced to the next waiter, and `{dequeue}` follows the last common table expression.
///
/// Every notification wakes all listening backends. So the grant of an exclusive lease sends none, and leaves that to
/// the release. The exception is a lease that can expire before the successor next extends its entry.
pub(crate) fn for_turn(sql: &str, turn: Turn, is_exclusive: bool) -> String {
    let (is_reserved, is_awaited, dequeue) = match turn {
        Turn::Unqueued => ("false", "false", ""),
        Turn::Newcomer if is_exclusive => (HAS_WAITER, "false", ""),
        Turn::Newcomer => (IS_SHARE_RESERVED, "false", ""),
        Turn::Admitted => (IS_EVICTED, "true", DEQUEUE),
    };
    let tells_successor =
        if is_exclusive { format!("y.ttl < {}", (Contention::ENTRY_TTL / 2).as_micros()) } else { "true".to_owned() };
    let dequeue = dequeue.replace("{tells_successor}", &tells_successor).replace("{notify}", NOTIFY_DEPARTURE);
    let is_reserved = is_reserved.replace("{max_ahead}", &MAX_AHEAD.to_string());
    sql.replace("{is_reserved}", &is_reserved).replace("{is_awaited}", is_awaited).replace("{dequeue}", &dequeue)
}
