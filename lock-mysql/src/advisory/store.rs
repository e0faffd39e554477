//! [`AdvisoryStore`].

use std::time::Duration;

use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Faults, Finding, Guarantees, HeldBy, LockName,
    LockStore, Offers, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, Space, TokenRaiser, async_trait,
};

use super::named_locks::{NamedLocks, lock_name};
use crate::claim_state::ClaimState;
use crate::config::{Mode, MySqlConfig};
use crate::reply::{Reply, number};
use crate::statement::Statement;
use crate::store::MySqlStore;

/// A MySQL and MariaDB store that also takes `GET_LOCK` locks, to exclude existing code that uses them.
///
/// Each lock is a lease row, as in [`MySqlStore`], plus the `GET_LOCK` lock of the same name. The row stores
/// the holder, TTL and token, and the named lock excludes the existing code. A process holds all its named
/// locks on one connection, which the server closes if the process pauses for longer than the longest TTL.
/// If the connection breaks, the locks are retaken on a new one, and existing code can acquire them in
/// between.
///
/// # Cancel safety
///
/// As [`MySqlStore`].
#[derive(Debug)]
pub struct AdvisoryStore {
    rows: MySqlStore,
    named_locks: NamedLocks,
}

/// Time for the process of a holder to notice that its lock was broken.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(2);

impl AdvisoryStore {
    /// The finding codes, which are the same as for [`MySqlStore`].
    pub const FINDING_CODES: &'static [&'static str] = MySqlStore::FINDING_CODES;

    /// Connects, as [`MySqlStore::connect`].
    ///
    /// # Errors
    ///
    /// As [`MySqlStore::connect`].
    ///
    /// # Cancel safety
    ///
    /// Read-only, except that it may record in the meta table that a replica exists.
    pub async fn connect(mut config: MySqlConfig) -> Result<AdvisoryStore> {
        config.mode = Mode::Rows;
        let rows = MySqlStore::connect(config).await?;
        Ok(AdvisoryStore { named_locks: NamedLocks::new(&rows.database), rows })
    }

    async fn ask(&self, action: &'static str, sql: &str) -> Result<Reply> {
        self.rows.database.run(Statement::new(action, sql).with(&[])).await
    }

    /// The connection that has the lock of this name, of whatever program.
    async fn connection_of(&self, name: &LockName) -> Result<Option<u64>> {
        let sql = format!("select is_used_lock({}) as connection", lock_name(name.as_str()));
        let reply = self.ask("inspecting a named lock", &sql).await?;
        Ok(reply.rows().next().and_then(|row| number(row, "connection")))
    }

    /// Waits until the process of an evicted holder has released the lock; ends the connection of one
    /// that does not in time.
    async fn free(&self, name: &LockName) -> Result<()> {
        let started = tokio::time::Instant::now();
        while let Some(connection) = self.connection_of(name).await? {
            if started.elapsed() > EVICTION_TIMEOUT {
                return self.ask("breaking a lock", &format!("kill {connection}")).await.map(drop);
            }
            tokio::time::sleep(self.rows.database.config().poll_interval).await;
        }
        Ok(())
    }
}

#[async_trait]
impl LockStore for AdvisoryStore {
    fn guarantees(&self) -> Guarantees {
        // Existing code that got in has no token, and no fence tells it apart.
        let none = self.rows.guarantees().records_survive(Faults::NONE).tokens_survive(Faults::NONE);
        none.offers(Offers::NONE)
    }

    fn realm(&self) -> Realm {
        self.rows.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let attempt = self.rows.request(claim).await?;
        if matches!(attempt, Attempt::Held(_)) {
            return Ok(attempt);
        }
        let refusal = match ClaimState::named_locks(claim, &self.named_locks).acquire(claim).await {
            Ok(true) => return Ok(attempt),
            Ok(false) => {
                let interval = self.rows.database.config().poll_interval;
                Ok(Attempt::Held(Contention::new(HeldBy::default(), interval)))
            }
            Err(error) => Err(error),
        };
        self.rows.release(claim, Duration::ZERO).await?;
        refusal
    }

    async fn wait(&self, claim: &Claim, _held: &Contention) -> Result<()> {
        loop {
            tokio::time::sleep(self.rows.database.config().poll_interval).await;
            if self.connection_of(claim.name()).await?.is_none() {
                return Ok(());
            }
        }
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        // A lease whose named lock was lost has ended.
        self.rows.renew(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        ClaimState::named_locks(claim, &self.named_locks).release(claim.holder()).await?;
        self.rows.release(claim, linger).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        None
    }

    fn converter(&self) -> Option<&dyn Converter> {
        None
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        None
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        let holders = self.rows.inspect(name, space).await?;
        if holders.is_empty() && self.connection_of(name).await?.is_some() {
            // Another program has it.
            return Ok(vec![HeldBy::default()]);
        }
        Ok(holders)
    }

    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.rows.list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let evicted = self.rows.break_lock(name, seen, how).await?;
        if evicted.is_some() && how == BreakMode::Now {
            self.free(name).await?;
        }
        Ok(evicted)
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.rows.new_realm().await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.rows.diagnose().await
    }
}
