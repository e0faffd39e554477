//! Looking at holders, and breaking locks: the steps for operators.

use std::time::Duration;

use lock_core::kit::sql::{Home, before_first, row_name};
use lock_core::{BreakMode, Eviction, HeldBy, Holder, LockName, Result, Space};
use sqlx::Row as _;

use crate::error;
use crate::row::Row;
use crate::statement::Value;
use crate::store::PostgresStore;

impl PostgresStore {
    /// The holders of a name.
    pub(crate) async fn read_holders(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let statement = if self.has_shares() { &self.statements.shares.inspect } else { &self.statements.inspect };
        let reply = self.database.run(statement, &[Value::Text(row_name(name, space))]).await?;
        let unexpected = || error::unexpected_reply(&reply.server, statement.action);
        let rows = reply.rows.iter().map(|row| Row::read(row).ok_or_else(unexpected));
        rows.map(|row| row.map(|row| self.decoder.held_by(&reply, &row))).collect()
    }

    /// The next names that are held, with their holders.
    pub(crate) async fn read_list(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let statement = match (self.has_shares(), space) {
            (false, _) => &self.statements.list,
            (true, Space::Locks) => &self.statements.shares.list_locks,
            (true, Space::Permits) => &self.statements.shares.list_permits,
        };
        let after = after.map_or_else(|| before_first(space), |after| row_name(after, space));
        let values = [Value::Text(after), Value::Number(i64::try_from(limit).unwrap_or(i64::MAX))];
        let reply = self.database.run(statement, &values).await?;
        let mut names: Vec<(LockName, Vec<HeldBy>)> = Vec::new();
        for row in &reply.rows {
            let named = Row::named(row).ok_or_else(|| error::unexpected_reply(&reply.server, statement.action));
            let (name, row) = named?;
            let by = self.decoder.held_by(&reply, &row);
            // The rows of a name follow each other.
            match names.last_mut().filter(|(last, _)| *last == name) {
                Some((_, holders)) => holders.push(by),
                None => names.push((name, vec![by])),
            }
        }
        Ok(names)
    }

    /// Ends the lease of this holder, as it was seen.
    pub(crate) async fn evict(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let Some(holder) = seen.holder else { return Ok(None) };
        let homes = if self.has_shares() { Home::of_seen(seen.share) } else { &[Home::Name] };
        for home in homes {
            let evicted = self.evict_from(*home, &row_name(name, seen.share.space()), holder, how).await?;
            if evicted.is_some() {
                return Ok(evicted);
            }
        }
        Ok(None)
    }

    async fn evict_from(&self, home: Home, name: &str, holder: Holder, how: BreakMode) -> Result<Option<Eviction>> {
        let (sql, shares_sql) = (&self.statements, &self.statements.shares);
        let statement = match (home, how) {
            (Home::Name, BreakMode::Revoke) => &sql.revoke,
            (Home::Name, BreakMode::Now) => &sql.free,
            (Home::Share, BreakMode::Revoke) => &shares_sql.revoke,
            (Home::Share, BreakMode::Now) => &shares_sql.free,
        };
        let last = match how {
            BreakMode::Revoke => Value::text(Holder::fresh()),
            BreakMode::Now => Value::text(self.database.config().table.channel()),
        };
        let reply = self.database.run(statement, &[Value::text(name), Value::text(holder), last]).await?;
        let unexpected = || error::unexpected_reply(&reply.server, statement.action);
        let Some(found) = reply.rows.first() else {
            return if reply.was_resent { Err(error::in_doubt(&reply.server, statement.action)) } else { Ok(None) };
        };
        let row = Row::read(found).ok_or_else(unexpected)?;
        let used: i64 = found.try_get("used").map_err(|_| unexpected())?;
        let token = self.decoder.realm.token(&reply, &row.realm, used.unsigned_abs());
        let free_in = if how == BreakMode::Revoke { row.remaining } else { Duration::ZERO };
        Ok(Some(Eviction::new(self.decoder.held_by(&reply, &row), Some(token), free_in)))
    }
}
