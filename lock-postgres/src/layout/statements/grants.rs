//! The SQL that grants and converts shares.
//!
//! Every statement that adds a holder locks the name's row and raises its token. It counts the shares in its snapshot,
//! which is older than the row lock, so it compares the locked row's token with the snapshot's. If they differ, an
//! invisible holder was added in between. The statement then changes nothing for that name, and is retried.
//!
//! An expired share counts until its row is removed. A locked row is not removed, because it was just renewed or it
//! fences its holder's transaction.
//!
//! `(… in (select …)) is true` is one hash lookup. Without `is true`, it would become a join of two lists.
//!
//! A grant reads all of a name's shares, which suits thousands of readers but not millions.

use crate::layout::queue::notify_end;
use crate::layout::record::row_columns;

/// The shares that block the distinct names in `x`. `k` has those whose row it has locked, in the version of the
/// snapshot. `r` has their expired shares, locked for removal, and `n` all other shares, including the callers'.
macro_rules! shares_of_names {
    ($free:literal) => {
        concat!(
            "k as materialized (
                 select x.*, l.token as last_token
                 from x, lateral (select l.token from {t} l where l.name = x.name and (",
            $free,
            ") for update skip locked) l
                 where l.token = (select s.token from {t} s where s.name = x.name)),
             r as materialized (
                 select h.* from k, lateral (
                     select h.name, h.holder from {s} h where h.name = k.name and h.expires_at <= clock_timestamp()
                     for update skip locked) h),
             n as not materialized (
                 select h.* from {s} h where (h.name, h.holder) not in (select r.name, r.holder from r))"
        )
    };
}

/// Ends a request whose claims are in `v`, and whose new leases in `y`. The column `kind` says what a row describes.
///
/// A refused claim gets the name's row, where `granted` is null if the name is reserved for waiters. `v` evaluates that
/// once, so that an entry which lapses meanwhile cannot change the reason for a refusal. The claim also gets the first
/// of `$shares` to expire, or else a mark. `$is_kept_out` says whether a mark is the reason for its refusal.
macro_rules! outcomes {
    ($shares:literal, $is_kept_out:literal) => {
        concat!(
            ",
             f as materialized (select * from v where v.entry not in (select y.entry from y))
             select l.entry, 'lease' as kind, true as granted, ",
            row_columns!(),
            " from y l, {m} m where m.id = 1
             union all
             select f.entry, 'name', case when not f.reserved then false end, ",
            row_columns!(),
            " from f join {t} l on l.name = any (array[f.name]), {m} m where m.id = 1
             union all
             select unnest(b.entries), case when b.is_kept_out then 'mark' else 'share' end, false, ",
            row_columns!(),
            " from (
                 select f.name, ",
            $is_kept_out,
            " as is_kept_out, array_agg(f.entry) as entries from f
                 where (f.name in (select k.name from k)) is true group by 1, 2) b,
                 lateral (select * from ",
            $shares,
            " p where p.name = b.name order by p.token = 0, p.expires_at limit 1) l, {m} m where m.id = 1"
        )
    };
}

/// Grants shares to as many claims as the limits admit. `placeholder` is the holder for the name's row. A claim that
/// already has a share is granted it again. A waiter's mark keeps out new shares, even if the name is free.
///
/// A name's claims are served by falling limit, and then in order, so that no grant exceeds an earlier limit.
pub(super) const GRANT: &str = concat!(
    "with w as {calls: name, holder, ttl bigint, info, most bigint, placeholder},
     v as materialized (select w.*, {is_reserved} as reserved from w),
     x as (select distinct w.name from w),",
    shares_of_names!("l.holder is null or l.expires_at = {far} or l.expires_at <= clock_timestamp()"),
    ",
     q as materialized (
         select k.*, h.* from k, lateral (
             select count(*) filter (where token > 0) as holders, min(most) filter (where token > 0) as most,
                 coalesce(bool_or(token = 0), false) as marked
             from n where n.name = k.name) h),
     a as (
         select v.*, q.last_token, least(v.most, q.most) - q.holders as room,
             row_number() over (partition by q.name order by v.most desc, v.entry) as place
         from v join q on q.name = v.name collate \"C\"
         where not v.reserved and (v.most = 1 or not q.marked)
             and (select true from n where n.name = v.name and n.holder = v.holder and n.token > 0) is null),
     g as materialized (select * from a where a.place <= a.room),
     u as (
         update {t} l set
             holder = nullif(z.placeholder, ''),
             token = l.token + z.added,
             since = clock_timestamp(),
             info = null,
             revoked = false,
             waited_for = l.waited_for and l.expires_at = {far},
             expires_at = {far}
         from (select name, min(placeholder) as placeholder, count(*) as added from g group by name) z
         where l.name = any (array[z.name])),
     d as (
         delete from {s} h using r where h.name = any (array[r.name]) and h.holder = r.holder
             and (r.name in (select g.name from g)) is true
             and (r.name, r.holder) not in (select g.name, g.holder from g)),
     i as (
         insert into {s} as h (name, holder, token, most, since, expires_at, info)
         select g.name, g.holder, g.last_token + g.place, g.most, clock_timestamp(),
             clock_timestamp() + g.ttl * interval '1 microsecond', g.info
         from g
         on conflict (name, holder) do update set
             token = excluded.token, most = excluded.most, since = excluded.since, expires_at = excluded.expires_at,
             info = excluded.info, revoked = false, waited_for = false
         returning *),
     o as materialized (
         select w.* from w where (
             select true from {s} h where h.name = w.name and h.holder = w.holder and h.token > 0
                 and h.expires_at > clock_timestamp() for no key update skip locked)),
     e as (
         update {s} h set expires_at = clock_timestamp() + o.ttl * interval '1 microsecond', info = o.info
         from o where h.name = any (array[o.name]) and h.holder = o.holder returning h.*, o.entry),
     y as materialized (
         select i.*, (select g.entry from g where g.holder = i.holder and g.name = i.name limit 1) as entry from i
         union all
         select * from e){dequeue}",
    outcomes!(
        "(select * from n union all select * from i)",
        "f.most > 1 and (f.name in (select q.name from q where q.marked)) is true"
    )
);

/// Inserts a free row for each name, with a token above those of all removed rows. Only one call learns how many rows
/// were `added`, so that a batch starts at most one step of pruning.
pub(super) const INSERT_FREE: &str = "with w as {calls: name},
    i as (
        insert into {t} (name, token, since, expires_at)
        select w.name, f.floor + 1, clock_timestamp(), clock_timestamp()
        from w, (select floor from {m} where id = 1 for share) f
        where (select true from {t} l where l.name = w.name) is null
        order by w.name
        on conflict do nothing
        returning 1)
    select 1::bigint as entry, count(*) as added from i";

/// Grants a formerly shared name exclusively to its first claim, if all shares have ended. It removes their rows and
/// the claim's mark.
pub(super) const TAKE_OVER: &str = concat!(
    "with w as {calls: name, holder, ttl bigint, info},
     v as materialized (select w.*, {is_reserved} as reserved from w),
     x as (select distinct on (v.name) v.* from v order by v.name, v.reserved, v.entry),",
    shares_of_names!(
        "l.holder is null or l.holder = x.holder or l.expires_at = {far} or l.expires_at <= clock_timestamp()"
    ),
    ",
     y as (
         update {t} l set
             holder = k.holder,
             token = case when l.holder = k.holder then l.token else l.token + 1 end,
             since = case when l.holder = k.holder then l.since else clock_timestamp() end,
             waited_for = {is_awaited} or coalesce(l.holder = k.holder, false) and l.waited_for,
             info = k.info,
             revoked = false,
             expires_at = clock_timestamp() + k.ttl * interval '1 microsecond'
         from k
         where l.name = any (array[k.name]) and (l.holder = k.holder or not k.reserved)
             and (select true from n where n.name = k.name and n.token > 0 limit 1) is null
         returning l.*, k.ttl, k.entry),
     {remove_shares}{dequeue}",
    outcomes!("n", "false")
);

/// Removes the share or mark of each new exclusive holder in `y`, and the expired shares of its name.
pub(super) const REMOVE_SHARES: &str = "d as (
    delete from {s} h
    using (
        select y.name, y.holder from y
        union all
        select r.name, r.holder from r where (r.name in (select y.name from y)) is true) z
    where h.name = any (array[z.name]) and h.holder = z.holder)";

/// Leaves or extends the mark of a claim that waits for sharers to leave, unless another claim has
/// one. A mark is a share without a token.
pub(super) const MARK: &str = "with w as {calls: name, holder, ttl bigint}
    insert into {s} as h (name, holder, token, most, since, expires_at)
    select w.name, w.holder, 0, 1, clock_timestamp(), clock_timestamp() + w.ttl * interval '1 microsecond'
    from w
    where (
        select true from {s} o
        where o.name = w.name and o.holder <> w.holder and o.token = 0 and o.expires_at > clock_timestamp()
        limit 1) is null
    order by w.name
    on conflict (name, holder) do update set expires_at = excluded.expires_at where h.token = 0";

/// Turns a lease into a share with the same token. The row's token rises, as with every new share. If the lease is such
/// a share already, that is returned.
pub(super) const DOWNGRADE: &str = concat!(
    "with w as {calls: name, holder, info, token bigint, most bigint, placeholder},
     c as materialized (
         select w.*, l.* from w, lateral (
             select l.since, l.expires_at, l.waited_for from {t} l
             where l.name = w.name and l.holder = w.holder and l.token = w.token and l.expires_at > clock_timestamp()
             for update skip locked) l),
     u as (
         update {t} l set holder = c.placeholder, token = l.token + 1, info = null, waited_for = false,
             expires_at = {far}
         from c where l.name = any (array[c.name]) returning c.*, ",
    notify_end!("c.waited_for", "c.name", "c.holder"),
    "),
     i as (
         insert into {s} (name, holder, token, most, since, expires_at, info)
         select u.name, u.holder, u.token, u.most, u.since, u.expires_at, u.info from u
         on conflict (name, holder) do update set
             token = excluded.token, most = excluded.most, since = excluded.since, expires_at = excluded.expires_at,
             info = excluded.info, revoked = false, waited_for = false
         returning *)
     select w.entry, true as granted, ",
    row_columns!(),
    " from i l join w on w.name = l.name, {m} m where m.id = 1
     union all
     select w.entry, true, ",
    row_columns!(),
    " from w join {s} l on l.name = any (array[w.name]) and l.holder = w.holder, {m} m
     where m.id = 1 and l.token > 0 and l.most = w.most and not l.revoked and l.expires_at > clock_timestamp()
         and w.entry not in (select c.entry from c)
     union all
     select w.entry, false, ",
    row_columns!(),
    " from w join {t} l on l.name = any (array[w.name]), {m} m
     where m.id = 1 and l.holder = w.holder and l.token = w.token and l.expires_at > clock_timestamp()
         and w.entry not in (select c.entry from c)"
);

/// Upgrades a share to an exclusive lease with a new token, if there is no other share. An existing exclusive lease of
/// the claim is returned. A row with `granted` false means that the name was changed concurrently.
pub(super) const UPGRADE: &str = concat!(
    "with w as {calls: name, holder, info, token bigint},
     x as (select w.name from w),",
    shares_of_names!("l.expires_at = {far}"),
    ",
     o as materialized (
         select w.*, h.* from w, lateral (
             select h.since, h.expires_at, h.waited_for from {s} h
             where h.name = w.name and h.holder = w.holder and h.token = w.token and not h.revoked
                 and h.expires_at > clock_timestamp() for update skip locked) h
         where (w.name in (select k.name from k)) is true),
     y as (
         update {t} l set holder = o.holder, token = l.token + 1, since = o.since, expires_at = o.expires_at,
             info = o.info, revoked = false, waited_for = false
         from o
         where l.name = any (array[o.name])
             and (select true from n where n.name = o.name and n.token > 0 and n.holder <> o.holder limit 1) is null
         returning l.*, o.entry, case when o.waited_for then pg_notify({channel}, o.name) end),
     {remove_shares}
     select l.entry, true as granted, ",
    row_columns!(),
    " from y l, {m} m where m.id = 1
     union all
     select w.entry, true, ",
    row_columns!(),
    " from w join {t} l on l.name = any (array[w.name]), {m} m
     where m.id = 1 and l.holder = w.holder and l.expires_at > clock_timestamp()
         and w.entry not in (select y.entry from y)
     union all
     select w.entry, false, ",
    row_columns!(),
    " from w join {s} l on l.name = any (array[w.name]) and l.holder = w.holder, {m} m
     where m.id = 1 and l.token = w.token and not l.revoked and l.expires_at > clock_timestamp()
         and w.entry not in (select o.entry from o)"
);
