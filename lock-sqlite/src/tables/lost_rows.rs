//! Rows that another program deleted. Their tokens are lost, so the file needs a new realm.

use super::Tables;
use crate::error::OpError;

/// Counting reads the whole table. Above this many rows it is limited to once in [`COUNT_INTERVAL_NANOS`].
const MAX_ALWAYS_COUNTED_ROWS: i64 = 1_000;
const COUNT_INTERVAL_NANOS: i64 = 100_000_000;

/// Sharers of a deleted name would go on renewing beside its next holder.
const END_ORPHANS: &str = "
    delete from share where (name, space) not in (select name, space from lease);
    delete from mark where (name, space) not in (select name, space from lease);
";

impl Tables<'_> {
    /// Begins a new realm if the table has fewer than `expected` rows. It is called before a name gets a
    /// row, which is when its tokens could begin again.
    pub(super) fn check_for_lost_rows(&mut self, expected: i64) -> Result<(), OpError> {
        self.poll_changes()?;
        if let Some((version, at)) = self.counted
            && (version == self.version || expected > MAX_ALWAYS_COUNTED_ROWS && self.now - at < COUNT_INTERVAL_NANOS)
        {
            return Ok(());
        }
        let lost = expected - self.db.query_row("select count(*) from lease", [], |row| row.get::<_, i64>(0))?;
        // The repair below may be rolled back, so the next call counts again.
        self.counted = (lost == 0).then_some((self.version, self.now));
        if lost != 0 {
            self.db.execute("update lease_floor set rows = rows - ?1", [lost])?;
        }
        if lost > 0 {
            self.db.execute_batch(END_ORPHANS)?;
            let (realm, path) = (self.start_realm()?, self.file.path().display());
            tracing::warn!(%path, lost, %realm, "rows were deleted from the lock file; starting a new realm, which fences must adopt");
        }
        Ok(())
    }
}
