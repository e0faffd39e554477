//! Reading and breaking advisory locks.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, Effect, Error, ErrorKind, Eviction, HeldBy, Holder, LockName, Result};
use lock_sql::{Dialect as _, prune_in_steps};

use crate::advisory::statements::{AdvisoryStatements, terminate};
use crate::client::Client;
use crate::client::reply::Reply;
use crate::config::key_form::AdvisoryKey;
use crate::layout::record::Row;
use crate::layout::statement::{Statement, Value};
use crate::protocol::Context;
use crate::protocol::realm::RealmCache;

/// Maximum number of extra reads of a lock that seems to belong to another program.
const MAX_READS: usize = 5;
/// Pause between two reads of a lock.
const READ_INTERVAL: Duration = Duration::from_millis(10);
/// How long to wait for the holder's process to notice a broken lock, and then for the server to terminate its
/// connection.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads and breaks locks, using the pool instead of the connections that hold them.
pub(super) struct Admin {
    pub(super) client: Arc<Client>,
    pub(super) statements: Arc<AdvisoryStatements>,
    pub(super) realm: RealmCache,
}

impl Admin {
    /// Lists the next held locks.
    pub(super) async fn list(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let values = [Value::text(after.map_or("", LockName::as_str)), (limit as u64).into()];
        let reply = self.client.run(&self.statements.list, &values).await?;
        let named =
            reply.rows.iter().map(|row| Row::named(row).map(|(name, row)| (name, vec![self.held_by(&reply, &row)])));
        named.collect::<Option<_>>().ok_or_else(|| reply.unexpected())
    }

    /// The holder of the lock with this key.
    pub(super) async fn read_holder(
        &self,
        statement: &Statement,
        name: &LockName,
        key: AdvisoryKey,
    ) -> Result<Option<HeldBy>> {
        let values = [Value::text(name), Value::text(key)];
        Ok(self.holder(&self.client.run(statement, &values).await?))
    }

    /// Decodes the reply to a read of a lock's holder.
    pub(super) fn holder(&self, reply: &Reply) -> Option<HeldBy> {
        // Without a matching row, the lock belongs to another program, or to another name with the same key.
        Some(Row::read(reply.rows.first()?).map_or_else(HeldBy::default, |row| self.held_by(reply, &row)))
    }

    /// Like [`read_holder`](Admin::read_holder), but waits briefly for a missing row, which is written just after its
    /// lock is granted.
    pub(super) async fn read_settled_holder(&self, name: &LockName, key: AdvisoryKey) -> Result<Option<HeldBy>> {
        let mut by = self.read_holder(&self.statements.inspect, name, key).await?;
        for _ in 0..MAX_READS {
            if by.as_ref().is_none_or(|by| by.holder.is_some()) {
                break;
            }
            tokio::time::sleep(READ_INTERVAL).await;
            by = self.read_holder(&self.statements.inspect, name, key).await?;
        }
        Ok(by)
    }

    fn held_by(&self, reply: &Reply, row: &Row) -> HeldBy {
        let mut by = row.held_by();
        by.token = Some(self.realm.token(reply, &row.realm, row.token));
        // Only a revoked lock has an expiry time.
        if !row.vacant {
            by.remaining = None;
        }
        by
    }

    /// Deletes the rows of names that are not held, and were last granted `idle` and a TTL ago. Returns their number.
    pub(super) async fn prune(&self, idle: Duration) -> Result<u64> {
        let run = |statement, values: [Value; 3]| async move { Ok(self.client.run(statement, &values).await?) };
        prune_in_steps(&self.statements.prune, idle, Context::PRUNE_ROWS, run).await
    }

    /// Breaks the lock of this holder.
    pub(super) async fn evict(&self, name: &LockName, holder: Holder, how: BreakMode) -> Result<Option<Eviction>> {
        let (statement, values) = match how {
            BreakMode::Revoke => {
                let nobody = Value::text(Holder::fresh());
                (&self.statements.revoke, vec![Value::text(name), Value::text(holder), nobody])
            }
            BreakMode::Now => (&self.statements.evict, vec![Value::text(name), Value::text(holder)]),
        };
        let reply = self.client.run(statement, &values).await?;
        let Some(found) = reply.rows.first() else {
            return reply.found_nothing().map(|()| None);
        };
        let row = Row::read(found).ok_or_else(|| reply.unexpected())?;
        let number = |column: &str| reply.get(found, column).map(i64::unsigned_abs);
        let token = self.realm.token(&reply, &row.realm, number("used")?);
        let free_in = Duration::from_micros(number("free_in")?);
        if how == BreakMode::Now {
            self.await_unlock(name, reply.get(found, "place")?).await?;
        }
        Ok(Some(Eviction::new(self.held_by(&reply, &row), Some(token), free_in)))
    }

    /// Waits until the connection has released the lock at `place`, and terminates the connection if that takes too
    /// long.
    async fn await_unlock(&self, name: &LockName, place: String) -> Result<()> {
        let values = [Value::Text(place)];
        for terminates in [false, true] {
            let deadline = tokio::time::Instant::now() + EVICTION_TIMEOUT;
            while tokio::time::Instant::now() < deadline {
                let reply = self.client.run(&self.statements.probe, &values).await?;
                let Some(row) = reply.rows.first() else { return Ok(()) };
                if terminates {
                    self.client.run(&terminate(reply.get(row, "pid")?), &values).await?;
                }
                tokio::time::sleep(READ_INTERVAL).await;
            }
        }
        let text = format!("\"{name}\": the holder's connection was told to terminate, but has not ended yet");
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    }
}
