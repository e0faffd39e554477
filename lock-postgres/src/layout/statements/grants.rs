//! The SQL that grants and converts shares.
//!
//! Every statement that adds a holder locks the name's row and raises its token. It counts the shares in its snapshot,
//! which is older than the row lock, so it compares the locked row's token with the snapshot's. If they differ, an
//! invisible holder was added in between. The statement then changes nothing, and is retried.
//!
//! An expired share counts until its row is removed. A locked row is not removed, because it was just renewed or it
//! fences its holder's transaction.

use crate::layout::queue::notify_end;
use crate::layout::record::row_columns;

/// The shares that block the name `$1`. `k` has a row if the name's row, which `c` has locked, is the version in the
/// snapshot. `r` has the expired shares, locked for removal, and `n` all others, including the caller's.
macro_rules! shares_of_name {
    ($free:literal) => {
        concat!(
            "s as materialized (select token from {t} where name = $1),
             c as materialized (
                 select l.token from {t} l where l.name = $1 and (",
            $free,
            ") for update of l skip locked),
             k as materialized (select from c join s on c.token = s.token),
             r as materialized (
                 select h.holder from {s} h
                 where h.name = $1 and h.expires_at <= clock_timestamp() and exists (select from k)
                 for update of h skip locked),
             n as not materialized (
                 select h.* from {s} h where h.name = $1 and h.holder not in (select r.holder from r))"
        )
    };
}

/// The rows that block a request. Entry 0 is the name's row, and the other is the share that expires first, or else a
/// mark. `granted` is null if the name is reserved for waiters. `y` evaluates that once, so that an entry which lapses
/// meanwhile cannot change the reason for a refusal.
macro_rules! blocking_rows {
    ($entry:literal) => {
        concat!(
            " union all
             select 0, case when not (select reserved from y) then false end, ",
            row_columns!(),
            " from {t} l, {m} m where m.id = 1 and l.name = $1
             union all
             (select ",
            $entry,
            ", false, ",
            row_columns!(),
            " from (select * from n where exists (select from k) order by n.token = 0, n.expires_at limit 1) l, {m} m
              where m.id = 1)"
        )
    };
}

/// True for the share of a requesting claim. `is true` makes it one hash lookup per share. The planner cannot estimate
/// the number of shares, and would otherwise choose a quadratic join.
pub(super) const IS_REQUESTER: &str = "(holder in (select w.holder from w)) is true";

/// Grants shares of the name `$1`, in order, to as many claims with the limit `$5` as the limits admit. `$2` are the
/// holders, `$3` the TTLs, `$4` the descriptions, and `$6` the placeholder holder for the name's row. A claim that
/// already has a share is granted it again. A waiter's mark keeps out new shares, even if the name is free.
pub(super) const GRANT: &str = concat!(
    "with y as materialized (select {is_reserved} as reserved),
     w as materialized (
         select * from unnest($2::text[], $3::bigint[], $4::text[]) with ordinality as w(holder, ttl, info, entry)),",
    shares_of_name!("l.holder is null or l.expires_at = {far} or l.expires_at <= clock_timestamp()"),
    ",
     q as materialized (
         select count(*) filter (where token > 0) as holders, coalesce(min(most) filter (where token > 0), $5) as most,
             coalesce(bool_or(token = 0), false) as marked from n),
     a as materialized (
         select w.*, row_number() over (order by w.entry) as place from w
         where w.holder not in (select n.holder from n where {is_requester} and n.token > 0)),
     g as materialized (
         select a.* from a, q, k where a.place + q.holders <= least($5, q.most) and ($5 = 1 or not q.marked)
             and not (select reserved from y)),
     u as (
         update {t} l set
             holder = nullif($6, ''),
             token = l.token + (select count(*) from g),
             since = clock_timestamp(),
             info = null,
             revoked = false,
             waited_for = l.waited_for and l.expires_at = {far},
             expires_at = {far}
         where l.name = $1 and exists (select from g)
         returning l.token - (select count(*) from g) as before),
     d as (
         delete from {s} h using r where h.name = $1 and h.holder = r.holder and exists (select from u)
             and not exists (select from g where g.holder = h.holder)),
     i as (
         insert into {s} as h (name, holder, token, most, since, expires_at, info)
         select $1, g.holder, u.before + g.place, $5, clock_timestamp(),
             clock_timestamp() + g.ttl * interval '1 microsecond', g.info
         from g, u
         on conflict (name, holder) do update set
             token = excluded.token, most = excluded.most, since = excluded.since, expires_at = excluded.expires_at,
             info = excluded.info, revoked = false, waited_for = false
         returning *),
     o as materialized (
         select h.holder from {s} h where h.name = $1 and {is_requester} and h.token > 0
             and h.expires_at > clock_timestamp() for no key update of h skip locked),
     e as (
         update {s} h set expires_at = clock_timestamp() + w.ttl * interval '1 microsecond', info = w.info
         from o join w on w.holder = o.holder where h.name = $1 and h.holder = o.holder returning h.*){dequeue}
     select w.entry, true as granted, ",
    row_columns!(),
    " from (select * from i union all select * from e) l join w on w.holder = l.holder, {m} m where m.id = 1",
    blocking_rows!("case when $5 > 1 and (select marked from q) then -2 else -1 end")
);

/// Inserts a free row for a name, with a token above those of all removed rows.
pub(super) const INSERT_FREE: &str = "insert into {t} (name, token, since, expires_at)
    select $1, f.floor + 1, clock_timestamp(), clock_timestamp()
    from (select floor from {m} where id = 1 for share) f
    where not exists (select from {t} l where l.name = $1)
    on conflict do nothing";

/// Grants a formerly shared name exclusively to `$2`, if all shares have ended. It removes their rows and the claim's
/// mark.
pub(super) const TAKE_OVER: &str = concat!(
    "with y as materialized (select {is_reserved} as reserved),",
    shares_of_name!("l.holder is null or l.holder = $2 or l.expires_at = {far} or l.expires_at <= clock_timestamp()"),
    ",
     u as (
         update {t} l set
             holder = $2,
             token = case when l.holder = $2 then l.token else l.token + 1 end,
             since = case when l.holder = $2 then l.since else clock_timestamp() end,
             waited_for = {is_awaited} or coalesce(l.holder = $2, false) and l.waited_for,
             info = $4,
             revoked = false,
             expires_at = clock_timestamp() + $3 * interval '1 microsecond'
         where l.name = $1 and exists (select from k) and not exists (select from n where n.token > 0)
             and (l.holder = $2 or not (select reserved from y))
         returning l.*),
     d as (
         delete from {s} h where h.name = $1 and exists (select from u)
             and (h.holder = $2 or h.holder in (select r.holder from r))){dequeue}
     select 1::bigint as entry, true as granted, ",
    row_columns!(),
    " from u l, {m} m where m.id = 1",
    blocking_rows!("-1")
);

/// Leaves or extends the mark of a claim that waits for sharers to leave, unless another claim has
/// one. A mark is a share without a token.
pub(super) const MARK: &str = "insert into {s} as h (name, holder, token, most, since, expires_at)
    select $1, $2, 0, 1, clock_timestamp(), clock_timestamp() + $3 * interval '1 microsecond'
    where not exists (
        select from {s} o where o.name = $1 and o.holder <> $2 and o.token = 0 and o.expires_at > clock_timestamp())
    on conflict (name, holder) do update set expires_at = excluded.expires_at where h.token = 0";

/// Turns the lease with the token `$4` into a share, `$5` its limit, with the same token. The row's token rises, as with
/// every new share. If the lease is such a share already, that is returned.
pub(super) const DOWNGRADE: &str = concat!(
    "with c as materialized (
         select l.* from {t} l where l.name = $1 and l.holder = $2 and l.token = $4
             and l.expires_at > clock_timestamp()
         for update of l skip locked),
     u as (
         update {t} l set holder = $6, token = l.token + 1, info = null, waited_for = false, expires_at = {far}
         from c where l.name = c.name returning ",
    notify_end!("c.waited_for", "$1", "$2"),
    "),
     i as (
         insert into {s} (name, holder, token, most, since, expires_at, info)
         select c.name, c.holder, c.token, $5, c.since, c.expires_at, $3 from c, (select count(*) from u) as done
         on conflict (name, holder) do update set
             token = excluded.token, most = excluded.most, since = excluded.since, expires_at = excluded.expires_at,
             info = excluded.info, revoked = false, waited_for = false
         returning *)
     select true as granted, ",
    row_columns!(),
    " from i l, {m} m where m.id = 1
     union all
     select true, ",
    row_columns!(),
    " from {s} l, {m} m where m.id = 1 and l.name = $1 and l.holder = $2 and l.token > 0 and l.most = $5
         and not l.revoked and l.expires_at > clock_timestamp() and not exists (select from i)
     union all
     select false, ",
    row_columns!(),
    " from {t} l, {m} m where m.id = 1 and l.name = $1 and l.holder = $2 and l.token = $4
         and l.expires_at > clock_timestamp() and not exists (select from c)"
);

/// Upgrades the share with the token `$4` to an exclusive lease with a new token, if there is no other share. An
/// existing exclusive lease of the claim is returned. A row with `granted` false means that the name was changed
/// concurrently.
pub(super) const UPGRADE: &str = concat!(
    "with ",
    shares_of_name!("l.expires_at = {far}"),
    ",
     o as materialized (
         select h.* from {s} h where h.name = $1 and h.holder = $2 and h.token = $4 and not h.revoked
             and h.expires_at > clock_timestamp() for update of h skip locked),
     u as (
         update {t} l set holder = $2, token = l.token + 1, since = o.since, expires_at = o.expires_at, info = $3,
             revoked = false, waited_for = false
         from o, k where l.name = $1 and not exists (select from n where n.token > 0 and n.holder <> $2)
         returning l.*, case when o.waited_for then pg_notify({channel}, $1) end),
     d as (
         delete from {s} h where h.name = $1 and exists (select from u)
             and (h.holder = $2 or h.holder in (select r.holder from r)))
     select true as granted, ",
    row_columns!(),
    " from u l, {m} m where m.id = 1
     union all
     select true, ",
    row_columns!(),
    " from {t} l, {m} m where m.id = 1 and l.name = $1 and l.holder = $2 and l.expires_at > clock_timestamp()
         and not exists (select from u)
     union all
     select false, ",
    row_columns!(),
    " from {s} l, {m} m where m.id = 1 and l.name = $1 and l.holder = $2 and l.token = $4 and not l.revoked
         and l.expires_at > clock_timestamp() and not (exists (select from k) and exists (select from o))"
);
