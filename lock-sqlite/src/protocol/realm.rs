//! Starts a new realm, on request or after another program deleted rows and with them their tokens.

use lock_core::Realm;
use lock_core::kit::WEAKENED_EVENT;

use crate::client::Transaction;
use crate::error::OpResult;
use crate::layout::statements::Sql;

/// Counting reads the whole table. Above this many rows it is limited to once in [`COUNT_INTERVAL_NANOS`].
const MAX_ALWAYS_COUNTED_ROWS: i64 = 1_000;
const COUNT_INTERVAL_NANOS: i64 = 100_000_000;

/// Otherwise, the sharers of a deleted name would keep renewing beside its next holder.
const END_ORPHANS: &str = "
    delete from share where (name, space) not in (select name, space from lease);
    delete from mark where (name, space) not in (select name, space from lease);
";

pub(crate) fn start(tx: &mut Transaction<'_>) -> OpResult<Realm> {
    let realm = Realm::fresh("sqlite");
    tx.statement(Sql::SetRealm)?.execute([realm.as_str()])?;
    tx.realm = realm.clone();
    Ok(realm)
}

/// Starts a new realm if the table has fewer than `expected` rows. It is called before a name gets a row, which is
/// when its tokens could restart.
pub(super) fn check_for_lost_rows(tx: &mut Transaction<'_>, expected: i64) -> OpResult<()> {
    tx.poll_changes()?;
    if let Some((version, at)) = tx.counted
        && (version == tx.data_version || expected > MAX_ALWAYS_COUNTED_ROWS && tx.now() - at < COUNT_INTERVAL_NANOS)
    {
        return Ok(());
    }
    let lost = expected - tx.db.query_row("select count(*) from lease", [], |row| row.get::<_, i64>(0))?;
    // The repair below may be rolled back, so the next call counts again.
    tx.counted = (lost == 0).then_some((tx.data_version, tx.now()));
    if lost != 0 {
        tx.db.execute("update lease_floor set rows = rows - ?1", [lost])?;
    }
    if lost > 0 {
        tx.db.execute_batch(END_ORPHANS)?;
        let realm = start(tx)?;
        let path = tx.open.file.path.display();
        tracing::warn!(name: WEAKENED_EVENT, %path, lost, %realm,
            "rows were deleted from the lock file; starting a new realm, which fences must adopt");
    }
    Ok(())
}
