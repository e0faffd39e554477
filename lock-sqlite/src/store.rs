//! [`SqliteStore`].

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use lock_core::kit::has_news;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Effect, Error, ErrorKind, Eviction, Fact, Finding, Guarantees,
    HandOver, HeldBy, Lease, LockName, LockStore, PollInterval, Publisher, RaiseOutcome, Realm, ReleaseOutcome,
    RenewalBatch, Result, RunStore, Share, Space, TokenRaiser, async_trait,
};
use tokio::sync::oneshot;

use crate::error::worker_ended;
use crate::facts::Facts;
use crate::key::Key;
use crate::lease_ops::{Convert, Publish, RaiseToken, Release, Renew, Renewal};
use crate::message::Message;
use crate::op::Op;
use crate::operator::{BreakLock, Inspect, List, NewRealm};
use crate::pending_op::PendingOp;
use crate::request::Request;
use crate::shared::Shared;

/// The SQLite store, which locks across the processes of one machine.
///
/// A dedicated thread runs all operations, and concurrent ones share a transaction. Dropping the store stops
/// the thread without blocking.
///
/// # Cancel safety
///
/// An operation whose future is dropped before it starts is skipped; one that has started is completed.
/// Operations run in call order, so a later release sees their effect, except that renewals go first.
pub struct SqliteStore {
    pub(crate) path: PathBuf,
    pub(crate) facts: Facts,
    /// The file had the previous layout when it was opened.
    pub(crate) was_old: bool,
    pub(crate) guarantees: Guarantees,
    pub(crate) shared: Arc<Shared>,
    pub(crate) worker: mpsc::Sender<Message>,
    pub(crate) poll_interval: PollInterval,
}

impl SqliteStore {
    /// Returns the number of transactions that this store has committed, for benchmarks. Concurrent
    /// operations share one.
    pub fn commits(&self) -> u64 {
        self.shared.commits()
    }

    pub(crate) async fn submit<O: Op>(&self, op: O) -> Result<O::Outcome> {
        let (pending_op, outcome) = PendingOp::new(op);
        self.worker.send(Message::Op(Box::new(pending_op))).map_err(|_| worker_ended(&self.path, Effect::None))?;
        outcome.recv(|effect| worker_ended(&self.path, effect)).await
    }
}

#[async_trait]
impl LockStore for SqliteStore {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts.all().into_iter().cloned().collect()
    }

    fn migrates_on_write(&self) -> bool {
        self.was_old
    }

    fn realm(&self) -> Realm {
        self.shared.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let held_before = claim.store_state(|| AtomicBool::new(false));
        let was_held = held_before.load(Ordering::Relaxed);
        let attempt = self.submit(Request::new(claim, was_held)).await?;
        held_before.store(matches!(attempt, Attempt::Held(_)), Ordering::Relaxed);
        Ok(match attempt {
            Attempt::Held(held) => Attempt::Held(held.polled_every(self.poll_interval)),
            granted => granted,
        })
    }

    async fn wait(&self, _claim: &Claim, held: &Contention) -> Result<()> {
        let subscription = self.shared.changes.subscribe();
        self.worker.send(Message::Waiting).map_err(|_| worker_ended(&self.path, Effect::None))?;
        subscription.changed_since(held.version).await;
        Ok(())
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        let (entries, leases): (Vec<_>, Vec<_>) =
            batch.leases().map(|(entry, claim)| (entry, Renewal::of(claim))).unzip();
        if leases.is_empty() {
            return Ok(());
        }
        match self.submit(Renew(leases)).await {
            Ok(answers) => entries.iter().zip(answers).for_each(|(entry, outcome)| entry.answer(outcome)),
            Err(error) => {
                // Other processes find another file at the path, in which this holder has no lock.
                if self.shared.is_gone() {
                    entries.iter().for_each(|entry| entry.lost(error.clone()));
                }
                return Err(error);
            }
        }
        Ok(())
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.submit(Release { key: Key::of(claim), holder: claim.holder(), token: claim.token(), linger }).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        Some(self)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        Some(self)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(self)
    }

    fn hand_over(&self) -> Option<&dyn HandOver> {
        Some(self)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.submit(Inspect(Key { space, name: name.clone() })).await
    }

    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.submit(List { space, after: after.cloned(), limit }).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let Some(holder) = seen.holder else { return Ok(None) };
        let key = Key { space: seen.share.space(), name: name.clone() };
        self.submit(BreakLock { key, holder, how }).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.submit(NewRealm).await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.findings().await
    }

    /// Closes the file. The last process to close it merges the log into it, and removes the `-wal`
    /// and `-shm` files. A later operation opens it again. While there are waiters it stays open.
    async fn close(&self) {
        let (closed, closing) = oneshot::channel();
        if self.worker.send(Message::Close(closed)).is_ok() {
            // A thread that has ended has closed the file too.
            let _ = closing.await;
        }
    }
}

#[async_trait]
impl TokenRaiser for SqliteStore {
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
        let number = i64::try_from(number).ok().filter(|number| *number < i64::MAX).ok_or_else(|| {
            let text = format!("{}: token {number} is too large for a lock file", self.path.display());
            Error::refused(ErrorKind::Protocol, text)
        })?;
        self.submit(RaiseToken { key: Key::of(claim), holder: claim.holder(), number }).await
    }

    fn record_store(&self) -> Option<&dyn lock_core::RecordStore> {
        None
    }
}

#[async_trait]
impl Converter for SqliteStore {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        // A greater one was never given.
        let token = i64::try_from(token).unwrap_or(i64::MAX);
        self.submit(Convert { key: Key::of(claim), holder: claim.holder(), token, ttl: claim.ttl(), to }).await
    }
}

#[async_trait]
impl Publisher for SqliteStore {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        self.submit(Publish { key: Key::of(claim), holder: claim.holder(), value: value.into() }).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        let changes = &self.shared.changes;
        loop {
            // All three come before the look, so that no change after it is missed.
            let (subscription, mut commits, version) = (changes.subscribe(), changes.commits(), changes.version());
            if has_news(&self.inspect(name, Space::Locks).await?, seen) {
                return Ok(());
            }
            self.worker.send(Message::Waiting).map_err(|_| worker_ended(&self.path, Effect::None))?;
            tokio::select! {
                () = subscription.changed_since(version) => {}
                // It cannot fail: the sender lives as long as the store.
                _ = commits.changed() => {}
            }
        }
    }
}

impl fmt::Debug for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteStore").field("path", &self.path).finish_non_exhaustive()
    }
}
