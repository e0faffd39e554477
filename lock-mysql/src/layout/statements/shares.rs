//! The SQL for shares that are held. [`grants`](super::grants) has the rules.

use crate::layout::record::row_columns;

/// The condition for the share of `$2` that is held.
pub(super) const IS_HELD: &str = "name = $1 and holder = $2 and state = 'held' and expires_at > utc_timestamp(6)";

/// Releases a share that is held, unless its token is above `$3`.
pub(super) const RELEASE: &str = "delete from {s} where {is_held} and token <= $3 and {share_is_unfenced}";

/// Releases a share that fences a transaction. Its row stays, vacant, until that transaction ends.
pub(super) const RELEASE_FENCED: &str =
    "update {s} set state = 'vacant', value = null, expires_at = utc_timestamp(6) where {is_held} and token <= $3";

/// Releases a share, which the placeholder holder `$5` then keeps for `$4` microseconds. The holder is kept if it
/// fences a transaction, because changing it would wait for that transaction.
pub(super) const RELEASE_LINGERING: &str = "update {s} set
        state = 'vacant', holder = if({share_is_unfenced}, $5, holder), value = null,
        expires_at = timestampadd(microsecond, $4, utc_timestamp(6))
    where {is_held} and token <= $3";

/// Removes the mark of a claim that has stopped waiting.
pub(super) const REMOVE_MARK: &str =
    "update {t} set wanted_by = null, wanted_until = null where name = $1 and wanted_by = $2";

pub(super) const PUBLISH: &str = "update {s} set value = $3 where {is_held}";

/// Raises the token of a share that is held and has not expired, and that of its name.
pub(super) const RAISE: &str = "start transaction;
    select count(*) into @found from {t} where name = $1 for update;
    update {s} set token = $3 where {is_held} and token <= $3;
    update {t} set token = greatest(token, $3)
        where name = $1 and exists (select 1 from {s} where {is_held} and token = $3);
    commit";

/// Consumes a token, and ends the share of the holder `$2` with `{change}`. Returns the old row, and the token as
/// `used`. It waits for any transaction that this share fences.
pub(super) const EVICT: &str = concat!(
    "set @used = 0;
     start transaction;
     select token + 1 into @used from {t} where name = $1 for update;
     select ",
    row_columns!(),
    ", @used as used from {m} m join {s} l on l.name = $1 and l.holder = $2
         where m.id = 1 and l.expires_at > utc_timestamp(6);
     update {t} set token = @used where name = $1;
     {change} where name = $1 and holder = $2 and expires_at > utc_timestamp(6);
     commit"
);
