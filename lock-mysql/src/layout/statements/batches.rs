//! The SQL for batches of locks, which is built for each batch.

use lock_core::Claim;
use lock_sql::Turn;

use crate::layout::queue::is_reserved;
use crate::layout::record::{claim_values, lease_values, row_columns};
use crate::layout::statement::{Statement, Step, places};

/// Grants those of the `{claims}` whose lock is free, has expired, or is the claim's own, and returns
/// the rows of their `{names}`.
///
/// Missing rows are not inserted. A name whose last lease fences a transaction is skipped, because its fence row is
/// locked. An update computes its columns from left to right, and the condition has the same value whichever of them
/// are already assigned.
///
/// `lasts` is a lease's time from the start of the batch. It is less than the TTL if a claim's own lease was skipped.
const REQUEST: &str = concat!(
    "start transaction;
     select utc_timestamp(6) into @began;
     insert into {t} (name, holder, state, token, since, expires_at, info, value)
         select c.wanted, c.taker, 'held', {is_reserved}, utc_timestamp(6),
             timestampadd(microsecond, c.ttl, utc_timestamp(6)), c.about, c.published
         from ({claims}) c
         join (select name as found from {tf} where name in ({names}) for update skip locked) f on f.found = c.wanted
         on duplicate key update
             token = if({is_granted}, if({is_own}, token, token + 1), token),
             since = if({is_granted} and not {is_own}, values(since), since),
             info = if({is_granted}, values(info), info),
             value = if({is_granted}, values(value), value),
             holder = if({is_granted}, values(holder), holder),
             state = if({is_granted}, 'held', state),
             expires_at = if({is_granted}, values(expires_at), expires_at);
     select ",
    row_columns!(),
    ", timestampdiff(microsecond, @began, l.expires_at) as lasts
     from {m} m join {t} l on l.name in ({names}) where m.id = 1;
     commit"
);

/// The token of the proposed row, which is not otherwise used, says whether the name is reserved for waiters.
const IS_GRANTED: &str = "((state = 'free' or expires_at <= utc_timestamp(6)) and not values(token) or {is_own})";

const IS_OWN: &str = "(state = 'held' and holder = values(holder))";

pub(crate) fn request_batch<'c>(claims: impl Iterator<Item = &'c Claim>, turn: Turn) -> Step {
    const VALUES_PER_CLAIM: usize = 5;
    let values: Vec<_> = claims.flat_map(claim_values).collect();
    let firsts = || (1..=values.len()).step_by(VALUES_PER_CLAIM);
    let row = |first| match first {
        1 => "select $1 as wanted, $2 as taker, $3 as ttl, $4 as about, $5 as published".to_owned(),
        _ => format!("select {}", places(first..first + VALUES_PER_CLAIM)),
    };
    let rows = firsts().map(row).collect::<Vec<_>>().join(" union all ");
    let sql = REQUEST.replace("{is_granted}", IS_GRANTED).replace("{is_own}", IS_OWN);
    let sql = sql.replace("{is_reserved}", &is_reserved(turn).replace("$1", "c.wanted"));
    Statement::new("acquiring locks", sql.replace("{claims}", &rows).replace("{names}", &places(firsts())))
        .with(&values)
}

/// Releases the locks that are held, and returns their names and holders.
const RELEASE: &str = "start transaction;
    select name, holder from {t} where {is_held} for update;
    update {t} set state = 'free', value = null where {is_held};
    commit";

const IS_HELD: &str = "name in ({names}) and ({leases}) and state = 'held' and expires_at > utc_timestamp(6)";

pub(crate) fn release_batch<'c>(claims: impl Iterator<Item = &'c Claim>) -> Step {
    let values: Vec<_> = claims.flat_map(lease_values).collect();
    let firsts = || (1..=values.len()).step_by(3);
    let lease = |first: usize| format!("name = ${first} and holder = ${} and token <= ${}", first + 1, first + 2);
    let leases = firsts().map(lease).collect::<Vec<_>>().join(" or ");
    let is_held = IS_HELD.replace("{names}", &places(firsts())).replace("{leases}", &leases);
    Statement::new("releasing locks", RELEASE.replace("{is_held}", &is_held)).with(&values)
}
