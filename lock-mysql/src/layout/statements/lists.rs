//! The list forms of the statements for shares and writers. [`list`](crate::layout::list) explains their placeholders.
//!
//! A request follows the rules of [`grants`](super::grants), in one transaction for all names. Its variables are sets
//! of calls. It waits for the names' rows in key order, so that two lists cannot deadlock there.
//!
//! A list decides only for claims that are new to their name. If one of a name's claims already has a lease there, or
//! needs more of the queue than the deletion of its entry, the name is left unchanged. Its row in the reply is then
//! `undecided`, and its claims are sent again alone.
//!
//! With row logging, the requests for shares in one message use one transaction for up to 63 claims, whatever their
//! names. So do those of writers, and the releases of shares, which run first. All are sent again alone if the server
//! refuses the transaction.

use lock_sql::Turn;

use crate::layout::list::HOLDER;
use crate::layout::queue::for_turn_of_list;
use crate::layout::record::row_columns;
use crate::layout::statement::{ListForm, Value};

/// The position of `$6` among the values of a request for a share.
const LIMIT: usize = 5;

/// Locks the rows of the names, and reads which calls are `@fitting`: the first of each name, as far as it has
/// `{room}`.
///
/// A row that is inserted after the first statement is not `@locked`, so its shares may still change, and none of its
/// calls fits. `field` is used instead of `in`, for which the server would plan a lookup of each holder in each name.
///
/// A row can stay locked, as when `break` waits for a fenced transaction. The list then keeps the rows before it locked
/// too, until its lock wait times out and its calls are repeated alone.
const LOCK_NAMES: &str = "start transaction;
    select bit_or(c.call_bit) into @locked
        from ({calls: name}) c straight_join {t} l force index (primary) on l.name = c.name for update;
    select bit_or(if(has_lease or has_share or has_mark and bit_count(bits) > 1 or needs_queue, bits, 0)),
            bit_or(if(is_reserved, bits, 0)), bit_or(if(is_taken, bits, 0)), bit_or(if(is_marked, bits, 0)),
            bit_or(if(shares > 0, bits, 0)), bit_or(if(has_ended, bits, 0)),
            bit_or(bits & ~(bits << greatest(0, least(63, {room}))))
        into @undecided, @reserved, @taken, @marked, @occupied, @ended, @fitting
        from (select case l.name {bits} end as bits, case l.name {each $6} end as own_most,
                l.state = 'held' and field(l.holder, {holders}) as has_lease,
                max(field(h.holder, {holders})) as has_share,
                field(l.wanted_by, {holders}) as has_mark,
                {needs_queue} as needs_queue, {is_reserved} as is_reserved,
                l.state not in ('free', 'shared') and l.expires_at > utc_timestamp(6) as is_taken,
                l.wanted_by <> case l.name {each $2} end and l.wanted_until > utc_timestamp(6) as is_marked,
                count(h.name) as shares, cast(min(h.most) as signed) as least_most,
                min(h.expires_at) <= utc_timestamp(6) as has_ended
            from {t} l left join {s} h on h.name = l.name where l.name in ({names}) group by l.name) n
        where bits & @locked";

/// Withdraws the grants of each name whose last holder still fences a transaction, and locks the others' fence rows.
const NOTE_FENCES: &str = "select bit_or(
            if(@granted & case name {bits} end, if({name_is_unfenced}, 0, case name {bits} end), 0))
        into @fenced from {t} where name in ({names});
    set @granted = @granted & ~@fenced";

/// Returns the row of each name, and its share that ends first if a claim was refused or that share has ended. The
/// columns are those of a single request.
const SHOW_NAMES: &str = concat!(
    "select ",
    row_columns!(),
    ", 'name' as role, if(@marked & bits, timestampdiff(microsecond, utc_timestamp(6), l.wanted_until), 0) as marked,
        @fenced & bits > 0 as fenced, @reserved & bits > 0 as reserved, @undecided & bits > 0 as undecided,
        (~@locked | @taken) & bits or @marked & bits and l.wanted_until <= utc_timestamp(6)
            or @ended & bits and not exists (
                select 1 from {s} e where e.name = l.name and e.expires_at <= utc_timestamp(6)) as stale
     from {m} m join (select t.*, case t.name {bits} end as bits from {t} t where t.name in ({names})) l where m.id = 1;
     select ",
    row_columns!(),
    ", 'other' as role from {m} m straight_join {t} n
     straight_join {s} l force index (primary) on l.name = n.name
         and l.holder = (select e.holder from {s} e where e.name = n.name order by e.expires_at limit 1)
     where m.id = 1 and n.name in ({names}) and (~@granted | @ended) & case n.name {bits} end"
);

/// Grants new shares to as many of each name's claims as fit, in order, with consecutive tokens.
const GRANT: &str = concat!(
    "{lock_names};
     set @granted = @fitting & ~(@undecided | @reserved | @taken | @marked);
     {note_fences};
     insert into {s} (name, holder, state, token, most, since, expires_at, info, value)
         select c.name, c.holder, 'held', l.token + c.place, c.most, utc_timestamp(6),
             timestampadd(microsecond, c.ttl, utc_timestamp(6)), c.info, c.value
         from ({calls: name, holder, ttl, info, value, most}) c straight_join {t} l on l.name = c.name
         where @granted > 0 and @granted & c.call_bit;
     update {t} force index (primary) set
             token = token + bit_count(@granted & case name {bits} end), state = 'shared', since = utc_timestamp(6),
             expires_at = {far}, info = null, value = null
         where {is_granted};
     insert into {sf} (name, token, holder)
         select name, token, holder from {s} where {is_granted} and field(holder, {holders});
     {dequeue}
     select ",
    row_columns!(),
    ", 'own' as role from {m} m join {s} l where m.id = 1 and {is_granted} and field(holder, {holders});
     {show_names};
     commit"
);

/// Grants each name exclusively to its only claim, or else leaves or extends that claim's mark.
const TAKE_OVER: &str = "{lock_names};
    set @granted = @fitting & ~(@undecided | @reserved | @taken),
        @marking = @occupied & ~(@undecided | @taken | @marked);
    {note_fences};
    update {t} force index (primary) set
            token = token + 1, state = 'held', holder = case name {each $2} end, since = utc_timestamp(6),
            expires_at = timestampadd(microsecond, case name {each $3} end, utc_timestamp(6)),
            info = case name {each $4} end, value = case name {each $5} end,
            wanted_by = if(wanted_by = holder, null, wanted_by)
        where {is_granted};
    update {t} force index (primary) set
            wanted_by = case name {each $2} end,
            wanted_until = timestampadd(microsecond, case name {each $6} end, utc_timestamp(6))
        where @marking > 0 and name in ({names}) and @marking & case name {bits} end and case name {each $6} end > 0;
    {dequeue}
    {show_names};
    commit";

/// The condition for the rows of a name on which a claim was granted. If there is none, the server reads no row.
const IS_GRANTED: &str = "@granted > 0 and name in ({names}) and @granted & case name {bits} end";

/// Releases the shares that are held. It returns them, and then those whose row is still there, because it fences a
/// transaction.
const RELEASE: &str = "start transaction;
    select c.name, c.holder from {held_shares} for update;
    delete {s} from {held_shares} and {share_is_unfenced};
    select name, holder from {s} where name in ({names}) and field(holder, {holders});
    commit";

/// The join finds each row by its key. For a list of holders, the server may scan the table instead. It then waits for
/// the rows of other releases, and deadlocks with them.
const HELD_SHARES: &str = "({calls: name, holder, highest_token}) c
    straight_join {s} force index (primary) on {s}.name = c.name and {s}.holder = c.holder
    where token <= c.highest_token and state = 'held' and expires_at > utc_timestamp(6)";

/// Removes the shares that have ended. A name that keeps one is `undecided`, because the count of removed rows does
/// not say whether it has lost others.
const REMOVE_ENDED: &str = "delete {s} from ({calls: name}) c
        straight_join {s} force index (primary) on {s}.name = c.name
        where expires_at <= utc_timestamp(6) and {share_is_unfenced};
    select distinct name, 1 as undecided from {s} where name in ({names}) and expires_at <= utc_timestamp(6)";

/// The claims of one name must have the same limit, so that the name's room is the same for all.
pub(super) fn grant(turn: Turn) -> ListForm {
    let sql = request(GRANT, "least(own_most, coalesce(least_most, own_most)) - shares", turn);
    let may_share_name = |one: &[Value], other: &[Value]| one[HOLDER] != other[HOLDER] && one[LIMIT] == other[LIMIT];
    ListForm { sql, may_share_name, goes_first: false }
}

pub(super) fn take_over(turn: Turn) -> ListForm {
    ListForm { sql: request(TAKE_OVER, "shares = 0", turn), may_share_name: |_, _| false, goes_first: false }
}

fn request(sql: &str, room: &str, turn: Turn) -> String {
    let sql = sql.replace("{lock_names}", &LOCK_NAMES.replace("{room}", room)).replace("{note_fences}", NOTE_FENCES);
    for_turn_of_list(&sql.replace("{show_names}", SHOW_NAMES).replace("{is_granted}", IS_GRANTED), turn)
}

pub(super) fn release() -> ListForm {
    let sql = RELEASE.replace("{held_shares}", HELD_SHARES);
    // Joining a list could otherwise move a release behind the request for which it makes room.
    ListForm { sql, may_share_name: |one, other| one[HOLDER] != other[HOLDER], goes_first: true }
}

pub(super) fn remove_ended() -> ListForm {
    ListForm { sql: REMOVE_ENDED.to_owned(), may_share_name: |_, _| false, goes_first: true }
}
