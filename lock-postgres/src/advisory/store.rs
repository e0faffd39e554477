//! [`AdvisoryStore`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::Sessions;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Eviction, Fact, Finding, Guarantees, HandOver, HeldBy, LockName,
    LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, Space, TokenRaiser, async_trait,
};

use super::claim_state::ClaimState;
use super::connection::is_connection_lost;
use super::connections::LockConnections;
use super::statements::AdvisoryStatements;
use crate::database::Database;
use crate::key::KeyForm;
use crate::realm_cache::RealmCache;
use crate::row::Row;
use crate::statement::Value;
use crate::{diagnose, error, tables};

/// A PostgreSQL store that uses advisory locks, to exclude existing code that uses them.
///
/// A lock lasts as long as the connection that holds it. Renewed leases with the same TTL share one
/// connection and heartbeat, and concurrent requests and releases are batched. A row per name stores the
/// token and holder. Waiters poll, because a server-side wait would need a connection each and could outlive
/// the waiter.
///
/// # Cancel safety
///
/// An operation that has started is completed by the connection's task. An abandoned lock is released with
/// the next heartbeat.
pub struct AdvisoryStore {
    pub(super) database: Arc<Database>,
    pub(super) form: KeyForm,
    pub(super) statements: Arc<AdvisoryStatements>,
    pub(super) connections: Arc<LockConnections>,
    pub(super) sessions: Sessions<LockConnections>,
    pub(super) guarantees: Guarantees,
    pub(super) facts: Vec<Fact>,
    pub(super) realm: RealmCache,
}

#[async_trait]
impl LockStore for AdvisoryStore {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts.clone()
    }

    fn realm(&self) -> Realm {
        self.realm.current()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.acquire(claim).await
    }

    async fn wait(&self, _claim: &Claim, _held: &Contention) -> Result<()> {
        std::future::pending().await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.sessions.renew_batch(&self.connections, batch).await
    }

    async fn release(&self, claim: &Claim, _linger: Duration) -> Result<ReleaseOutcome> {
        let state = ClaimState::of(claim);
        let connection = state.connection();
        state.set_granted(false);
        match connection {
            None => Ok(ReleaseOutcome::NotHeld),
            Some(connection) => match connection.release(claim, self.form.key(claim.name())?).await {
                Some(Ok(true)) => Ok(ReleaseOutcome::Held),
                Some(Ok(false)) | None => Ok(ReleaseOutcome::NotHeld),
                // The server ended the connection, and freed its locks.
                Some(Err(error)) if is_connection_lost(&error) => Ok(ReleaseOutcome::NotHeld),
                Some(Err(error)) => Err(error),
            },
        }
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

    fn hand_over(&self) -> Option<&dyn HandOver> {
        Some(self)
    }

    async fn inspect(&self, name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(self.read_settled_holder(name, self.form.key(name)?).await?.into_iter().collect())
    }

    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(
        &self,
        _space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let after = after.map_or("", LockName::as_str);
        let values = [Value::text(after), Value::Number(i64::try_from(limit).unwrap_or(i64::MAX))];
        let reply = self.database.run(&self.statements.list, &values).await?;
        let unexpected = || error::unexpected_reply(&reply.server, self.statements.list.action);
        let named = reply.rows.iter().map(|row| Row::named(row).ok_or_else(unexpected));
        named.map(|named| named.map(|(name, row)| (name, vec![self.held_by(&reply, &row)]))).collect()
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let Some(holder) = seen.holder else { return Ok(None) };
        self.evict(name, holder, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        tables::new_realm(&self.database, &self.realm).await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        diagnose::findings(&self.database, &self.guarantees, &self.realm()).await
    }
}

impl AdvisoryStore {
    /// The finding codes that every diagnosis includes. The store's page in `docs/stores/` explains them.
    pub const FINDING_CODES: &'static [&'static str] = diagnose::FINDING_CODES;
}

impl fmt::Debug for AdvisoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdvisoryStore")
            .field("config", self.database.config())
            .field("realm", &self.realm())
            .finish_non_exhaustive()
    }
}
