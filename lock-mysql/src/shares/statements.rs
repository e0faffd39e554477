//! [`ShareStatements`]: the SQL for the shares that are held. [`GrantStatements`] has the rules.
//!
//! [`GrantStatements`]: super::GrantStatements

use crate::columns::row_columns;
use crate::statement::Statement;

/// The statements for the shares of one table.
#[derive(Clone, Debug)]
pub(crate) struct ShareStatements {
    pub(crate) release: Statement,
    pub(crate) release_fenced: Statement,
    pub(crate) release_lingering: Statement,
    pub(crate) remove_mark: Statement,
    pub(crate) publish: Statement,
    pub(crate) raise: Statement,
    pub(crate) revoke: Statement,
    pub(crate) free: Statement,
}

/// The condition for the share of `$2` that is held.
const IS_HELD: &str = "name = $1 and holder = $2 and state = 'held' and expires_at > utc_timestamp(6)";

/// Releases a share that is held, unless its token is above `$3`.
const RELEASE: &str = "delete from {s} where {is_held} and token <= $3 and {share_is_unfenced}";

/// The same for one that fences a transaction: its row stays until that has ended, and is of no more
/// use to its holder.
const RELEASE_FENCED: &str =
    "update {s} set state = 'vacant', value = null, expires_at = utc_timestamp(6) where {is_held} and token <= $3";

/// Releases a share that lingers for `$4` microseconds: a holder that does not exist (`$5`) has it
/// meanwhile. The holder stays if it is fencing a transaction, which the change would wait for.
const RELEASE_LINGERING: &str = "update {s} set
        state = 'vacant', holder = if({share_is_unfenced}, $5, holder), value = null,
        expires_at = timestampadd(microsecond, $4, utc_timestamp(6))
    where {is_held} and token <= $3";

/// Removes the mark of a claim that waits no more.
const REMOVE_MARK: &str = "update {t} set wanted_by = null, wanted_until = null where name = $1 and wanted_by = $2";

const PUBLISH: &str = "update {s} set value = $3 where {is_held}";

/// Raises the token of a share that is held and has not expired, and that of its name.
const RAISE: &str = "start transaction;
    select count(*) into @found from {t} where name = $1 for update;
    update {s} set token = $3 where {is_held} and token <= $3;
    update {t} set token = greatest(token, $3)
        where name = $1 and exists (select 1 from {s} where {is_held} and token = $3);
    commit";

/// Uses up a token, and ends the share of the holder `$2`, as `{change}` says. The row that is
/// returned is that of the share before, and `used` the token. It waits for a transaction that is
/// fenced by this share.
const EVICT: &str = concat!(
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

impl ShareStatements {
    pub(crate) fn new() -> ShareStatements {
        let make = |action, sql: &str| Statement::new(action, sql.replace("{is_held}", IS_HELD));
        let evict = |change: &str| make("breaking a lock", &EVICT.replace("{change}", change));
        ShareStatements {
            release: make("releasing a shared lock", RELEASE),
            release_fenced: make("releasing a shared lock", RELEASE_FENCED),
            release_lingering: make("releasing a shared lock", RELEASE_LINGERING),
            remove_mark: make("releasing a lock", REMOVE_MARK),
            publish: make("publishing a value", PUBLISH),
            raise: make("raising a token", RAISE),
            revoke: evict("update {s} set state = 'vacant', holder = $3, token = @used, value = null"),
            free: evict("delete from {s}"),
        }
    }
}
