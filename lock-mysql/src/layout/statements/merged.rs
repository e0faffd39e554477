//! The SQL with which concurrent steps for the shares of one name use one transaction.
//!
//! Its parameters are those of the first step. These placeholders stand for all steps:
//!
//! | placeholder | meaning |
//! |---|---|
//! | `{holders}` | The list of their holders, which are distinct |
//! | `{numbered}` | A table of each `holder` and its `number` in that list, from 1 |
//! | `{count}` | The length of that list |
//! | `{highest_token}` | The highest token that the release of `c.holder` may end |

use lock_sql::Turn;

use crate::layout::queue::for_merged_turn;
use crate::layout::statement::{Merge, Value};
use crate::layout::statements::grants;

/// The positions of `$1`, `$2` and `$3` among a step's values.
const NAME: usize = 0;
const HOLDER: usize = 1;
const TOKEN: usize = 2;

/// Grants new shares to as many of the claims as fit, in order, with consecutive tokens.
///
/// The name's state is read for the first claim, which is right for the others only if none of them is `@known`: it
/// has no share, lease, mark or eviction. Otherwise nothing is changed, and the reply has a row `known`.
///
/// `@count` is cast, because the tokens would lose digits in a sum with a floating-point variable.
const GRANT: &str = "{lock_name};
    {read_queue}
    select exists (select 1 from {s} where name = $1 and holder in ({holders}))
            or exists (select 1 from {t}
                where name = $1 and (state = 'held' and holder in ({holders}) or wanted_by in ({holders})))
            or {is_any_evicted},
            cast(least({count}, least($6, coalesce(@least, $6)) - @others) as signed)
        into @known, @count;
    set @granted = not @known and not @reserved and not @taken and not @marked and @count > 0;
    update {t} set
            token = token + @count, state = 'shared', since = utc_timestamp(6), expires_at = {far}, info = null,
            value = null
        where name = $1 and @granted and {name_is_unfenced};
    {note_fence};
    insert into {s} (name, holder, state, token, most, since, expires_at, info, value)
        select $1, c.holder, 'held', l.token - @count + c.number, $6, utc_timestamp(6),
            timestampadd(microsecond, $3, utc_timestamp(6)), $4, $5
        from {t} l join ({numbered}) c where l.name = $1 and @granted and c.number <= @count;
    insert into {sf} (name, token, holder)
        select name, token, holder from {s} where name = $1 and holder in ({holders}) and @granted;
    {dequeue}
    select 1 as known from dual where @known;
    {show_name};
    commit";

/// Merges the requests for a share that differ only in their holder.
pub(super) fn grant(turn: Turn) -> Merge {
    // A claim that did not fit may be blocked only by the others of this transaction.
    let sql = grants::with_parts(&for_merged_turn(GRANT, turn), "l.holder in ({holders}) and @granted", "true");
    let can_merge = |one: &[Value], other: &[Value]| {
        are_distinct_holders_of_one_name(one, other) && one[HOLDER + 1..] == other[HOLDER + 1..]
    };
    Merge { sql, can_merge, fill: with_holders, goes_first: false }
}

/// Releases the shares that are held. It returns their holders, and then those whose row is still there, because it
/// fences a transaction.
const RELEASE: &str = "start transaction;
    select c.holder from {held_shares} for update;
    delete {s} from {held_shares} and {share_is_unfenced};
    select holder from {s} where name = $1 and holder in ({holders});
    commit";

/// The join finds each row by its key. For a list of holders, the server may scan the table instead. It then waits for
/// the rows of other releases, and deadlocks with them.
const HELD_SHARES: &str = "({numbered}) c
    straight_join {s} force index (primary) on {s}.name = $1 and {s}.holder = c.holder
    where token <= {highest_token} and state = 'held' and expires_at > utc_timestamp(6)";

/// Merges the releases of a name's shares.
pub(super) fn release() -> Merge {
    let fill = |sql: &str, steps: &[&[Value]]| {
        let case = |values: &&[Value]| format!("when {} then {}", values[HOLDER].literal(), values[TOKEN].literal());
        let cases = steps.iter().map(case).collect::<Vec<_>>().join(" ");
        with_holders(sql, steps).replace("{highest_token}", &format!("case c.holder {cases} end"))
    };
    let sql = RELEASE.replace("{held_shares}", HELD_SHARES);
    // Merging could otherwise move a request ahead of the release that makes room for it.
    Merge { sql, can_merge: are_distinct_holders_of_one_name, fill, goes_first: true }
}

fn are_distinct_holders_of_one_name(one: &[Value], other: &[Value]) -> bool {
    one[NAME] == other[NAME] && one[HOLDER] != other[HOLDER]
}

fn with_holders(sql: &str, steps: &[&[Value]]) -> String {
    let holders: Vec<_> = steps.iter().map(|values| values[HOLDER].literal()).collect();
    let row = |(holder, number): (&String, usize)| format!("select {holder} as holder, {number} as number");
    let numbered = holders.iter().zip(1..).map(row).collect::<Vec<_>>().join(" union all ");
    sql.replace("{count}", &holders.len().to_string())
        .replace("{holders}", &holders.join(","))
        .replace("{numbered}", &numbered)
}
