//! Run records: rows of the share table that belong to no lease.
//!
//! A record's name has a prefix that no lock or semaphore has, and it never expires. Released versions
//! therefore neither list nor prune it, and it needs no further table or privilege.

use lock_core::{Claim, LockName, Result, RunStore, StoredRuns, async_trait};

use crate::error;
use crate::reply::text;
use crate::statement::{Statement, Value};
use crate::store::MySqlStore;

/// Checks that `$2` holds the lock. It changes the row, because a cluster detects conflicts between writes only.
const CHECK_HOLDER: &str = "update {t} set expires_at = timestampadd(microsecond, 1, expires_at)
        where name = $1 and holder = $2 and state = 'held' and expires_at > utc_timestamp(6);
    set @may_write = row_count()";

const INSERT: &str = "insert ignore into {s} (name, holder, state, token, most, since, expires_at, value)
    select concat(x'02', $1), x'00000000000000000000000000000000', 'vacant', 0, 0, utc_timestamp(6), {far}, $4
    from dual where @may_write";

const UPDATE: &str = "update {s} set value = $4 where name = concat(x'02', $1) and value = $3 and @may_write";

const DELETE: &str = "delete from {s} where name = concat(x'02', $1) and value = $3 and @may_write";

#[async_trait]
impl RunStore for MySqlStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        let statement = &self.run_reads.read;
        let reply = self.database.run(statement.with(&[Value::text(name)])).await?;
        let unexpected = || error::unexpected_reply(&reply.server, statement.action);
        let stored = |row| text(row, "value").flatten().map(StoredRuns::new).ok_or_else(unexpected);
        reply.rows().next().map(stored).transpose()
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let check = if holder.is_some() { CHECK_HOLDER } else { "set @may_write = 1" };
        let change = match (before, text) {
            (_, None) => DELETE,
            (None, Some(_)) => INSERT,
            (Some(_), Some(_)) => UPDATE,
        };
        let statement = Statement::new("writing run records", format!("start transaction; {check}; {change}; commit"));
        let values = [
            Value::text(name),
            holder.map_or(Value::Null, |claim| claim.holder().into()),
            before.map_or(Value::Null, |before| Value::text(&before.text)),
            text.map_or(Value::Null, Value::text),
        ];
        Ok(self.database.run(statement.with(&values)).await?.changed())
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let values = [Value::text(after.map_or("", LockName::as_str)), Value::Number(limit as u64)];
        let statement = &self.run_reads.list;
        let reply = self.database.run(statement.with(&values)).await?;
        let names = reply.rows().map(|row| LockName::new(text(row, "job")??).ok());
        names.collect::<Option<_>>().ok_or_else(|| error::unexpected_reply(&reply.server, statement.action))
    }
}
