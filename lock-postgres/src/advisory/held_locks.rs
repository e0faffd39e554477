//! [`HeldLocks`]: the advisory locks of one connection, and the statements that acquire and release them.
//!
//! The advisory lock excludes other clients, and the name's row stores the holder and token. On one connection, a key
//! is in one of these states:
//!
//! | state | meaning | next state |
//! |---|---|---|
//! | Absent | The connection does not have the lock. | Requested |
//! | Requested | The server may have granted the lock. | Held once the row is written, or else absent |
//! | Held | The connection has the lock, and has written the row. | Absent after a release, or evicted |
//! | Evicted | A heartbeat found that the lock was broken. | Absent once it need not block others |
//!
//! Invariants:
//!
//! 1. A key is recorded before it is requested, so `held` includes every lock that the connection may have.
//! 2. A recorded key is not locked again, because the server would grant it to a second holder on this connection.
//! 3. A lock is granted only after its row is written. If the row is locked, the advisory lock is released again.
//! 4. After a statement with an unknown outcome, no other is sent. The task closes the connection after any lock delay,
//!    which frees all of its locks.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{Claim, Effect, Error, ErrorExt as _, ErrorKind, Holder, Result, Share};
use lock_sql::{BoxFuture, Description};
use sqlx::postgres::PgRow;
use tokio::time::{Instant, timeout_at};

use crate::advisory::command::{Acquisition, LockId, PendingAcquire};
use crate::advisory::statements::AdvisoryStatements;
use crate::client::commit::confirm_commit;
use crate::client::connection::{Connection, ConnectionKind};
use crate::client::reply::Reply;
use crate::config::key_form::AdvisoryKey;
use crate::error::{self, StepError};
use crate::layout::record::{Row, batch_values};
use crate::layout::statement::{Statement, Value};

/// The advisory locks of one connection, and the batched statements that change them.
pub(super) struct HeldLocks {
    connection: Connection,
    statements: Arc<AdvisoryStatements>,
    limit: Duration,
    held: HashMap<AdvisoryKey, HeldLock>,
    /// Tells the connection's handles whether `held` has an entry.
    has_locks: Arc<AtomicBool>,
}

/// One lock of this connection.
#[derive(Debug)]
struct HeldLock {
    id: LockId,
    /// The row has another holder: the lock was broken, and is kept only to block.
    evicted: bool,
}

impl HeldLocks {
    pub(super) fn new(
        connection: Connection,
        statements: Arc<AdvisoryStatements>,
        limit: Duration,
        has_locks: Arc<AtomicBool>,
    ) -> HeldLocks {
        HeldLocks { connection, statements, limit, held: HashMap::new(), has_locks }
    }

    fn record(&mut self, id: LockId) {
        self.held.insert(id.key, HeldLock { id, evicted: false });
        self.has_locks.store(true, Ordering::Release);
    }

    fn forget(&mut self, key: AdvisoryKey) {
        self.held.remove(&key);
        self.has_locks.store(!self.held.is_empty(), Ordering::Release);
    }

    /// Returns true if this connection holds the key for any holder.
    pub(super) fn has_key(&self, key: AdvisoryKey) -> bool {
        self.held.contains_key(&key)
    }

    /// True if this connection has the lock for this holder.
    pub(super) fn has(&self, lock: &LockId) -> bool {
        self.held.get(&lock.key).is_some_and(|held| held.id.holder == lock.holder && !held.evicted)
    }

    /// Requests locks with distinct keys that this connection does not hold.
    pub(super) async fn acquire(&mut self, requests: &[PendingAcquire]) -> Result<Vec<Acquisition>, StepError> {
        for PendingAcquire { claim, key, .. } in requests {
            // Recorded first, so that a heartbeat releases any lock that an error leaves behind.
            self.record(LockId::of(claim, *key));
        }
        let acquired = match self.lock_and_write(requests).await {
            Ok(acquired) => acquired,
            Err(failed) => {
                if !failed.error.may_have_taken_effect() {
                    // Locks outlive a statement that was rolled back.
                    self.unlock(requests.iter().map(|request| request.key).collect()).await?;
                }
                return Err(failed);
            }
        };
        for (request, acquisition) in requests.iter().zip(&acquired) {
            if matches!(acquisition, Acquisition::Held) {
                self.forget(request.key);
            }
        }
        Ok(acquired)
    }

    /// Takes the locks that are free, and writes their holders into the rows.
    async fn lock_and_write(&mut self, requests: &[PendingAcquire]) -> Result<Vec<Acquisition>, StepError> {
        let statements = self.statements.clone();
        let mut acquired = vec![Acquisition::Held; requests.len()];
        // The requests that got their advisory lock, but have not written their row.
        let mut unwritten = Vec::new();
        let reply = self.run(&statements.acquire, &acquire_values(requests.iter())).await?;
        for row in &reply.rows {
            let index = reply.entry(row, requests.len())?;
            let is_written: bool = reply.get(row, "written")?;
            if is_written {
                acquired[index] = granted(&reply, row)?;
            } else {
                unwritten.push(index);
            }
        }
        if unwritten.is_empty() {
            return Ok(acquired);
        }
        let values = acquire_values(unwritten.iter().map(|index| &requests[*index]));
        let reply = self.run(&statements.insert, &values).await?;
        for row in &reply.rows {
            let index = reply.entry(row, unwritten.len())?;
            acquired[unwritten[index]] = granted(&reply, row)?;
        }
        // The remaining rows are locked by a release, or by a transaction that the last lease fences.
        unwritten.retain(|index| matches!(acquired[*index], Acquisition::Held));
        self.unlock(unwritten.iter().map(|index| requests[*index].key).collect()).await?;
        Ok(acquired)
    }

    /// Requests a key that this connection already holds, which the server would grant a second time.
    pub(super) async fn acquire_again(&mut self, claim: &Claim, key: AdvisoryKey) -> Result<Acquisition> {
        let lock = LockId::of(claim, key);
        if !self.has(&lock) {
            return Ok(Acquisition::Held);
        }
        let statements = self.statements.clone();
        let reply = self.run(&statements.read_own_row, &[Value::text(lock.name), Value::text(lock.holder)]).await?;
        match reply.rows.first() {
            Some(row) => granted(&reply, row),
            None => Ok(Acquisition::Held),
        }
    }

    /// Reads the holder of a lock, unless this connection holds locks, which a failed read would end.
    pub(super) async fn read_holder(&mut self, lock: &LockId) -> Result<Option<Reply>> {
        if !self.held.is_empty() {
            return Ok(None);
        }
        let statement = &self.statements.clone().contention;
        Ok(Some(self.run(statement, &[Value::text(&lock.name), Value::text(lock.key)]).await?))
    }

    /// Releases these locks, unless their tokens exceed the given ones; returns for each whether it was held.
    ///
    /// It does not wait for a locked row, which would delay the heartbeat of the connection's other locks.
    pub(super) async fn release(&mut self, locks: &[(&LockId, i64)]) -> Result<Vec<Result<bool>>, StepError> {
        let mut released: Vec<_> = locks.iter().map(|_| Ok(false)).collect();
        let held: Vec<_> = (0..locks.len()).filter(|index| self.has(locks[*index].0)).collect();
        if held.is_empty() {
            return Ok(released);
        }
        let ids = || held.iter().map(|index| locks[*index].0);
        let values = [
            Value::Texts(ids().map(|lock| lock.name.to_string()).collect()),
            Value::Texts(ids().map(|lock| lock.holder.to_string()).collect()),
            Value::Texts(ids().map(|lock| lock.key.to_string()).collect()),
            Value::Numbers(ids().map(|lock| lock.key.number()).collect()),
            Value::Numbers(held.iter().map(|index| locks[*index].1).collect()),
        ];
        let statement = &self.statements.clone().release;
        // A row is missing from the reply if it has a newer lease or another holder. The lock was then just broken, and
        // the next heartbeat decides whether it keeps blocking.
        let reply = self.run(statement, &values).await?;
        for row in &reply.rows {
            let index = held[reply.entry(row, held.len())?];
            let is_row_locked: bool = reply.get(row, "locked")?;
            if is_row_locked {
                released[index] = Err(error::row_locked(&self.connection.server, statement.action));
            } else {
                let (lock, _) = locks[index];
                self.forget(lock.key);
                released[index] = Ok(true);
            }
        }
        Ok(released)
    }

    async fn unlock(&mut self, keys: Vec<AdvisoryKey>) -> Result<(), StepError> {
        if keys.is_empty() {
            return Ok(());
        }
        let values = [
            Value::Texts(keys.iter().map(ToString::to_string).collect()),
            Value::Numbers(keys.iter().map(|key| key.number()).collect()),
        ];
        self.run(&self.statements.clone().unlock, &values).await?;
        for key in &keys {
            self.forget(*key);
        }
        Ok(())
    }

    /// Checks that the connection is alive, and returns the holders whose locks are intact. Releases broken locks, and
    /// those that `is_wanted` rejects.
    pub(super) async fn heartbeat(&mut self, is_wanted: impl Fn(&Holder) -> bool) -> Result<Vec<Holder>> {
        let evicted = self.read_evicted().await?;
        let mut holders = Vec::new();
        let mut unwanted = Vec::new();
        let mut broken = Vec::new();
        for (key, lock) in &mut self.held {
            match evicted.get(key) {
                None => {
                    holders.push(lock.id.holder);
                    if !is_wanted(&lock.id.holder) {
                        unwanted.push(lock.id.clone());
                    }
                }
                Some(blocks) => {
                    lock.evicted = true;
                    if !blocks {
                        broken.push(*key);
                    }
                }
            }
        }
        self.unlock(broken).await?;
        match self.release(&unwanted.iter().map(|lock| (lock, i64::MAX)).collect::<Vec<_>>()).await {
            Err(failed) if failed.error.may_have_taken_effect() => Err(failed.error),
            // The next heartbeat retries the remaining releases.
            _ => Ok(holders),
        }
    }

    /// Returns the locks whose row now has another holder, and whether each still blocks. A revoked lock blocks while
    /// its holder's lease may be valid.
    async fn read_evicted(&mut self) -> Result<HashMap<AdvisoryKey, bool>> {
        let statement = &self.statements.clone().heartbeat;
        let keys: Vec<_> = self.held.keys().copied().collect();
        let ids = || self.held.values().map(|lock| &lock.id);
        let values = [
            Value::Texts(ids().map(|id| id.name.to_string()).collect()),
            Value::Texts(ids().map(|id| id.holder.to_string()).collect()),
        ];
        let mut evicted = HashMap::new();
        let reply = self.run(statement, &values).await?;
        for row in &reply.rows {
            let revoked: Option<bool> = reply.get(row, "revoked")?;
            let remaining: Option<i64> = reply.get(row, "remaining")?;
            let blocks = revoked == Some(true) && remaining > Some(0);
            evicted.insert(keys[reply.entry(row, keys.len())?], blocks);
        }
        Ok(evicted)
    }

    /// Runs one statement, with a time limit.
    fn run<'a>(&'a mut self, statement: &'a Statement, values: &'a [Value]) -> BoxFuture<'a, Result<Reply, StepError>> {
        Box::pin(async move {
            let server = self.connection.server.clone();
            let deadline = Instant::now() + self.limit;
            let connection = &mut self.connection;
            let running = async {
                if connection.is_primary().await? {
                    connection.run(ConnectionKind::Direct, statement, values).await.map(Some)
                } else {
                    Ok(None)
                }
            };
            match timeout_at(deadline, running).await {
                // Without rows nothing was granted, and an unknown outcome would end all other locks.
                Ok(Ok(Some(rows))) if rows.is_empty() => Ok(Reply::new(&self.connection, statement, rows)),
                Ok(Ok(Some(rows))) => {
                    confirm_commit(&mut self.connection, ConnectionKind::Direct, statement, deadline).await?;
                    Ok(Reply::new(&self.connection, statement, rows))
                }
                // This error closes the connection, whose locks exclude nobody on the new primary.
                Ok(Ok(None)) => {
                    let text = format!("{server}: the server is no longer the primary");
                    Err(StepError::from(Error::new(ErrorKind::Unavailable, Effect::Unknown, text)))
                }
                Ok(Err(failed)) => Err(StepError::classify(&server, statement.action, &failed)),
                Err(_) => {
                    let what = format_args!("{server}: {}", statement.action);
                    Err(StepError::from(Error::no_answer(what, self.limit, Effect::Unknown)))
                }
            }
        })
    }
}

fn granted(reply: &Reply, row: &PgRow) -> Result<Acquisition> {
    let row = Row::read(row).ok_or_else(|| reply.unexpected())?;
    Ok(Acquisition::Granted(Box::new(row), reply.system.clone()))
}

/// Returns the row values and keys of these claims. The rows store neither a share nor a published value.
fn acquire_values<'a>(requests: impl Iterator<Item = &'a PendingAcquire> + Clone) -> Vec<Value> {
    let mut values = batch_values(requests.clone().map(|request| &request.claim), |claim| {
        Description::with(claim, Share::Lock, None)
    });
    values.push(Value::Texts(requests.clone().map(|request| request.key.to_string()).collect()));
    values.push(Value::Numbers(requests.map(|request| request.key.number()).collect()));
    values
}
