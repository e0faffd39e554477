//! The SQL that grants and converts shares.
//!
//! Every step that adds a holder first locks the name's row, and raises its token. Each step is a whole transaction in
//! one message, so a paused client cannot keep the row locked. Reads after the lock are current at every isolation
//! level, because a transaction takes its snapshot at its first read.
//!
//! An expired share counts until its row is removed. So does one that fences its holder's transaction, because its row
//! cannot be removed until that ends.

use crate::layout::record::row_columns;

/// Locks the row of the name `$1`, and reads whether it is `@taken` exclusively, the number of `@others` with shares
/// and their smallest limit, and whether `$2` already has an exclusive (`@whole`) or `@shared` lease. Without a row all
/// are 0 or null, and nothing is granted.
const LOCK_NAME: &str = "set @taken = null, @marked = 0, @whole = 0, @shared = 0, @others = 0, @least = null,
        @fenced = 0, @reserved = 0, @ended = 0;
    start transaction;
    select state not in ('free', 'shared') and expires_at > utc_timestamp(6),
            coalesce(wanted_by <> $2 and wanted_until > utc_timestamp(6), 0),
            state = 'held' and holder = $2 and expires_at > utc_timestamp(6)
        into @taken, @marked, @whole from {t} where name = $1 for update;
    select coalesce(sum(holder <> $2), 0), min(if(holder <> $2, most, null)),
            coalesce(sum(holder = $2 and state = 'held' and expires_at > utc_timestamp(6)), 0),
            coalesce(sum(holder <> $2 and expires_at <= utc_timestamp(6)), 0)
        into @others, @least, @shared, @ended from {s} where name = $1";

/// Returns the row of the name, that of the claim's share, and that of the share which ends first
/// among the others. `stale` is set if the obstacle that `LOCK_NAME` saw may be gone: a missing row
/// cannot be locked, so another client may have inserted it since, leases and marks expire, and
/// anybody may remove the `@ended` shares.
const SHOW_NAME: &str = concat!(
    "select ",
    row_columns!(),
    ", 'name' as role, if(l.wanted_by <> $2, timestampdiff(microsecond, utc_timestamp(6), l.wanted_until), 0) as marked,
      @fenced as fenced, @reserved as reserved,
      coalesce(@taken, 1) or coalesce(@marked and l.wanted_until <= utc_timestamp(6), 0) or @ended and not exists (
          select 1 from {s} e where e.name = $1 and e.holder <> $2 and e.expires_at <= utc_timestamp(6)) as stale
      from {m} m join {t} l on l.name = $1 where m.id = 1
      union all
      select ",
    row_columns!(),
    ", 'own', 0, 0, 0, 0 from {m} m join {s} l on l.name = $1 and l.holder = $2
      where m.id = 1 and l.state = 'held' and l.expires_at > utc_timestamp(6)
      union all
      (select ",
    row_columns!(),
    ", 'other', 0, 0, 0, 0 from {m} m join {s} l on l.name = $1 and l.holder <> $2
      where m.id = 1 order by l.expires_at limit 1)"
);

/// Grants a share with the limit `$6`, if all limits admit it and no other claim has a mark. A claim that already has a
/// lease of either kind is granted it again.
pub(super) const GRANT: &str = "{lock_name};
    {read_queue}
    set @granted = not @reserved and not @taken and not @marked and not @shared
        and @others < least($6, coalesce(@least, $6));
    update {t} set
            token = token + 1, state = 'shared', since = utc_timestamp(6), expires_at = {far}, info = null, value = null
        where name = $1 and @granted and {name_is_unfenced};
    {note_fence};
    replace into {s} (name, holder, state, token, most, since, expires_at, info, value)
        select $1, $2, 'held', token, $6, utc_timestamp(6), timestampadd(microsecond, $3, utc_timestamp(6)), $4, $5
        from {t} where name = $1 and @granted;
    insert into {sf} (name, token, holder)
        select name, token, holder from {s} where name = $1 and holder = $2 and @granted;
    {extend_own};
    {dequeue}
    {show_name};
    commit";

/// Withdraws the grant if the name's row was skipped, because its last holder still fences a transaction.
const NOTE_FENCE: &str = "set @fenced = @granted and row_count() = 0; set @granted = @granted and not @fenced";

/// Extends the claim's existing lease.
const EXTEND_OWN: &str = "update {s} set expires_at = timestampadd(microsecond, $3, utc_timestamp(6)), value = $5
        where name = $1 and holder = $2 and @shared;
    update {t} set expires_at = timestampadd(microsecond, $3, utc_timestamp(6)), value = $5
        where name = $1 and @whole";

/// Grants an exclusive lease on a name that is or was shared, if it has no other holder. Otherwise a waiting claim
/// leaves or extends its mark for `$6` microseconds (0 for none), unless another claim has one. A share of the same
/// holder also blocks the grant, and is not extended.
pub(super) const TAKE_OVER: &str = "{lock_name};
    {read_queue}
    set @granted = not @reserved and not @taken and not @shared and not @others;
    update {t} set
            token = token + 1, state = 'held', holder = $2, since = utc_timestamp(6),
            expires_at = timestampadd(microsecond, $3, utc_timestamp(6)), info = $4, value = $5,
            wanted_by = if(wanted_by = $2, null, wanted_by)
        where name = $1 and @granted and {name_is_unfenced};
    {note_fence};
    update {t} set wanted_by = $2, wanted_until = timestampadd(microsecond, $6, utc_timestamp(6))
        where name = $1 and $6 > 0 and @others and not @taken and not @shared and not @marked;
    set @shared = 0;
    {extend_own};
    {dequeue}
    {show_name};
    commit";

/// Removes the shares of a name that have ended. One that fences a transaction stays, and is returned.
pub(super) const REMOVE_ENDED: &str =
    "delete from {s} where name = $1 and expires_at <= utc_timestamp(6) and {share_is_unfenced};
    select name from {s} where name = $1 and expires_at <= utc_timestamp(6) limit 1";

/// Turns the lease of `$2` into a share, `$5` its limit, with the same token. The row's token rises,
/// as with every new share. If the lease is such a share already, that is returned.
pub(super) const DOWNGRADE: &str = "{lock_name};
    set @whole = @whole and exists (select 1 from {t} where name = $1 and token = $6);
    replace into {s} (name, holder, state, token, most, since, expires_at, info, value)
        select name, holder, 'held', token, $5, since, timestampadd(microsecond, $3, utc_timestamp(6)), $4, value
        from {t} where name = $1 and @whole;
    insert into {sf} (name, token, holder)
        select name, token, holder from {s} where name = $1 and holder = $2 and @whole;
    update {t} set token = token + 1, state = 'shared', expires_at = {far}, info = null, value = null
        where name = $1 and @whole;
    {show_name};
    commit";

/// Upgrades the share of `$2` to an exclusive lease with a new token, if there is no other share. An existing exclusive
/// lease of the claim is returned.
pub(super) const UPGRADE: &str = "{lock_name};
    set @granted = @shared and not @others
        and exists (select 1 from {s} where name = $1 and holder = $2 and token = $6);
    update {t} set
            token = token + 1, state = 'held', holder = $2, info = $4,
            since = (select since from {s} where name = $1 and holder = $2),
            value = (select value from {s} where name = $1 and holder = $2),
            expires_at = timestampadd(microsecond, $3, utc_timestamp(6))
        where name = $1 and @granted;
    delete from {s} where name = $1 and holder = $2 and @granted;
    {show_name};
    commit";

/// Inserts the parts that these statements share.
pub(super) fn expand(sql: &str) -> String {
    let sql = sql.replace("{lock_name}", LOCK_NAME).replace("{show_name}", SHOW_NAME);
    sql.replace("{extend_own}", EXTEND_OWN).replace("{note_fence}", NOTE_FENCE)
}
