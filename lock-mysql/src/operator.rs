//! Looking at holders, and breaking locks: the steps for operators.

use std::time::Duration;

use lock_core::kit::sql::{Home, before_first, row_name};
use lock_core::{BreakMode, Eviction, HeldBy, Holder, LockName, Realm, Result, Space};

use crate::reply::number;
use crate::statement::Value;
use crate::store::MySqlStore;
use crate::{error, fence_rows};

impl MySqlStore {
    /// The holders of a name.
    pub(crate) async fn read_holders(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let statement = &self.statements.inspect;
        let reply = self.database.run(statement.with(&[Value::text(row_name(name, space))])).await?;
        let rows = self.decoder.rows(&reply, statement.action)?;
        Ok(rows.iter().map(|row| self.decoder.held_by(row)).collect())
    }

    /// The next names that are held, with their holders.
    pub(crate) async fn read_list(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let statement = match space {
            Space::Locks => &self.statements.list_locks,
            Space::Permits => &self.statements.list_permits,
        };
        let after = after.map_or_else(|| before_first(space), |after| row_name(after, space));
        let reply = self.database.run(statement.with(&[Value::text(after), Value::Number(limit as u64)])).await?;
        let mut names: Vec<(LockName, Vec<HeldBy>)> = Vec::new();
        for row in self.decoder.rows(&reply, statement.action)? {
            let by = self.decoder.held_by(&row);
            // The rows of a name follow each other.
            match names.last_mut().filter(|(last, _)| *last == row.name) {
                Some((_, holders)) => holders.push(by),
                None => names.push((row.name, vec![by])),
            }
        }
        Ok(names)
    }

    /// Ends the lease of this holder, as it was seen.
    pub(crate) async fn evict(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let Some(holder) = seen.holder else { return Ok(None) };
        for home in Home::of_seen(seen.share) {
            let evicted = self.evict_from(*home, &row_name(name, seen.share.space()), holder, how).await?;
            if evicted.is_some() {
                return Ok(evicted);
            }
        }
        Ok(None)
    }

    async fn evict_from(&self, home: Home, name: &str, holder: Holder, how: BreakMode) -> Result<Option<Eviction>> {
        let (sql, shares) = (&self.statements, &self.statements.shares);
        let statement = match (home, how) {
            (Home::Name, BreakMode::Revoke) => &sql.revoke,
            (Home::Name, BreakMode::Now) => &sql.free,
            (Home::Share, BreakMode::Revoke) => &shares.revoke,
            (Home::Share, BreakMode::Now) => &shares.free,
        };
        let values = [Value::text(name), holder.into(), Holder::fresh().into()];
        let reply = self.database.run(statement.with(&values)).await?;
        let Some(row) = self.decoder.rows(&reply, statement.action)?.pop() else { return Ok(None) };
        if !reply.changed() {
            // The lease has ended between the look and the change.
            return Ok(None);
        }
        let used = reply.rows().next().and_then(|row| number(row, "used")).unwrap_or(row.token + 1);
        let free_in = if how == BreakMode::Revoke { row.remaining } else { Duration::ZERO };
        Ok(Some(Eviction::new(self.decoder.held_by(&row), Some(self.decoder.token(used)), free_in)))
    }

    /// Begins a new realm, and repairs what a restore may have done to the fence tables.
    pub(crate) async fn begin_realm(&self) -> Result<Realm> {
        let (realm, statement) = (Realm::fresh("mysql"), &self.statements.new_realm);
        let reply = self.database.run(statement.with(&[Value::text(&realm)])).await?;
        if !reply.changed() {
            return Err(error::unexpected_reply(&reply.server, statement.action));
        }
        self.decoder.set_realm(realm.clone());
        if let Err(error) = fence_rows::repair(&self.database).await {
            tracing::warn!(target: "leasehold", store = "mysql", %error,
                "the fence tables were not repaired; run `leasehold init URL` as their owner");
        }
        Ok(realm)
    }
}
