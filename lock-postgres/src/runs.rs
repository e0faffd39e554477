//! Run records, which are rows of the shares table.
//!
//! A record's row name is the lock's name after the character 0x02, and its token is zero. Every version lists
//! only shares with a token, and prunes only those of a name in the lease table, so none touches a record.

use lock_core::{Claim, Error, ErrorKind, LockName, Result, RunStore, StoredRuns, async_trait};
use sqlx::Row as _;

use crate::error;
use crate::statement::{Statement, Value};
use crate::store::PostgresStore;
use crate::tables::SharesTable;

const READ: &str = "select info from {s} where name = chr(2) || $1 and holder = ''";

const LIST: &str = "select substr(name, 2) as job from {s}
    where name > chr(2) || $1 and name < chr(3) order by name limit $2";

/// True if `$2` is empty or holds the lock. The row lock keeps a successor out until the commit.
const MAY_WRITE: &str = "($2 = '' or exists (
    select from {t} l where l.name = $1 and l.holder = $2 and not l.revoked and l.expires_at > clock_timestamp()
    for key share))";

const CREATE: &str = "insert into {s} (name, holder, token, most, since, expires_at, info)
    select chr(2) || $1, '', 0, 0, clock_timestamp(), {far}, $3 where {may_write}
    on conflict do nothing returning 1";

const REPLACE: &str = "update {s} set info = $4
    where name = chr(2) || $1 and holder = '' and info = $3 and {may_write} returning 1";

const DELETE: &str = "delete from {s}
    where name = chr(2) || $1 and holder = '' and info = $3 and {may_write} returning 1";

const READING: &str = "reading run records";

#[async_trait]
impl RunStore for PostgresStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        // `status` must work without the table. A job fails at its first write.
        if !self.has_shares() {
            return Ok(None);
        }
        let (table, values) = (&self.database.config().table, [Value::text(name)]);
        // Only a record has to wait for the standbys, so `status` of a plain lock works while they are down.
        if self.database.run(&Statement::new(READING, table.with_names(READ)), &values).await?.rows.is_empty() {
            return Ok(None);
        }
        // The record may come from a write with an unknown outcome, which its writer is now checking.
        let reply = self.database.run(&Statement::write(READING, table, READ), &values).await?;
        let text = reply.rows.first().map(|row| row.try_get::<String, _>("info")).transpose();
        Ok(text.map_err(|_| error::unexpected_reply(&reply.server, READING))?.map(StoredRuns::new))
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let table = &self.database.config().table;
        let refuse = |kind, remedy: &str| {
            let place = self.database.config().location();
            Err(Error::refused(kind, format!("{place}: run records need the table {table}_shares; {remedy}")))
        };
        match self.shares {
            SharesTable::Ready => {}
            SharesTable::Missing => return refuse(ErrorKind::InvalidConfig, "run `leasehold init URL`"),
            SharesTable::Denied => return refuse(ErrorKind::Denied, "grant select, insert, update, delete on it"),
        }
        let before = before.map(|before| before.text.as_str());
        let sql = match (before, text) {
            (None, None) => return Ok(false),
            (None, Some(_)) => CREATE,
            (Some(_), Some(_)) => REPLACE,
            (Some(_), None) => DELETE,
        };
        let holder = holder.map(|claim| claim.holder().to_string()).unwrap_or_default();
        let mut values = vec![Value::text(name), Value::Text(holder)];
        values.extend(before.into_iter().chain(text).map(Value::text));
        let statement = Statement::write("writing run records", table, &sql.replace("{may_write}", MAY_WRITE));
        Ok(!self.database.run(&statement, &values).await?.rows.is_empty())
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        if !self.has_shares() {
            return Ok(Vec::new());
        }
        let statement = Statement::new(READING, self.database.config().table.with_names(LIST));
        let (after, limit) = (after.map_or("", LockName::as_str), i64::try_from(limit).unwrap_or(i64::MAX));
        let reply = self.database.run(&statement, &[Value::text(after), Value::Number(limit)]).await?;
        let names = reply.rows.iter().map(|row| LockName::new(row.try_get::<&str, _>("job").ok()?).ok());
        names.collect::<Option<_>>().ok_or_else(|| error::unexpected_reply(&reply.server, READING))
    }
}
