//! [`PostgresStore`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Error, ErrorKind, Eviction, Fact, Finding, Guarantees, HandOver,
    HeldBy, LockName, LockStore, Publisher, RaiseOutcome, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Space,
    TokenRaiser, async_trait,
};
use sqlx::Row as _;

use crate::batcher::Batcher;
use crate::database::Database;
use crate::pruner::Pruner;
use crate::row_decoder::RowDecoder;
use crate::statement::Value;
use crate::statements::Statements;
use crate::tables::SharesTable;
use crate::wakeups::Wakeups;
use crate::{diagnose, error, tables};

/// The PostgreSQL store, which keeps leases as table rows. Readers and permit holders each have their own
/// row.
///
/// By default each runtime uses one connection for lock operations, and renewals bypass its queue. One more
/// connection per process receives release notifications. Connections open on demand and close after a
/// minute of inactivity. Concurrent requests and releases are batched into one statement.
///
/// # Cancel safety
///
/// The server may still execute an operation whose future was dropped. Its effect lasts at most one TTL.
pub struct PostgresStore {
    pub(crate) database: Arc<Database>,
    pub(crate) statements: Arc<Statements>,
    pub(crate) batcher: Batcher,
    pub(crate) decoder: Arc<RowDecoder>,
    pub(crate) pruner: Arc<Pruner>,
    pub(crate) shares: SharesTable,
    pub(crate) guarantees: Guarantees,
    pub(crate) facts: Vec<Fact>,
    pub(crate) wakeups: Wakeups,
}

/// Maximum number of immediate requests for a row that another transaction has locked. Whoever has
/// locked the row of a lock is about to be granted it.
const MAX_LOCKED_ROW_REQUESTS: u64 = 6;
/// The same for shares: those who are granted theirs at the same time are not in the way.
const MAX_SHARE_REQUESTS: u64 = 24;
/// Longest pause between such requests, in milliseconds.
const MAX_PAUSE_MS: u64 = 10;
/// Retry interval for a row that stays locked: no lease says how long.
const LOCKED_ROW_RETRY_INTERVAL: Duration = Duration::from_millis(25);

#[async_trait]
impl LockStore for PostgresStore {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts.clone()
    }

    fn realm(&self) -> Realm {
        self.decoder.realm.current()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let limit = if claim.share().is_exclusive() { MAX_LOCKED_ROW_REQUESTS } else { MAX_SHARE_REQUESTS };
        for tried in 0..limit {
            if let Some(attempt) = self.request_once(claim).await? {
                return Ok(attempt);
            }
            if tried > 1 {
                tokio::time::sleep(Duration::from_millis(tried.min(MAX_PAUSE_MS))).await;
            }
        }
        // Another request is about to be granted, or a transaction that is fenced by the last lease
        // has not ended yet.
        Ok(Attempt::Held(Contention::new(HeldBy::default(), LOCKED_ROW_RETRY_INTERVAL)))
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.wait_for_release(claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.renew_leases(batch.leases().collect()).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.release_claim(claim, linger).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        Some(self)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        self.has_shares().then_some(self as _)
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
        self.read_holders(name, space).await
    }

    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.read_list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.evict(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        tables::new_realm(&self.database, &self.decoder.realm).await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        diagnose::findings(&self.database, &self.guarantees, &self.realm()).await
    }
}

#[async_trait]
impl TokenRaiser for PostgresStore {
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
        let number = i64::try_from(number).ok().filter(|number| *number < i64::MAX).ok_or_else(|| {
            Error::refused(ErrorKind::Protocol, format!("token {number} is too large for the lease table"))
        })?;
        let values = [Value::Text(row_name_of(claim)), Value::text(claim.holder()), Value::Number(number)];
        for home in Home::of(claim) {
            let statement = match home {
                Home::Name => &self.statements.raise,
                Home::Share => &self.statements.shares.raise,
            };
            let reply = self.database.run(statement, &values).await?;
            let raised = reply.rows.first().and_then(|row| row.try_get("raised").ok());
            if raised.ok_or_else(|| error::unexpected_reply(&reply.server, statement.action))? {
                return Ok(RaiseOutcome::Raised);
            }
        }
        Ok(RaiseOutcome::Refused)
    }

    fn record_store(&self) -> Option<&dyn lock_core::RecordStore> {
        None
    }
}

impl PostgresStore {
    /// The finding codes that every diagnosis includes. The store's page in `docs/stores/` explains them.
    pub const FINDING_CODES: &'static [&'static str] = diagnose::FINDING_CODES;

    /// Returns true if there is a table of shares that this user may use.
    pub(crate) fn has_shares(&self) -> bool {
        self.shares == SharesTable::Ready
    }
}

impl fmt::Debug for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresStore")
            .field("config", self.database.config())
            .field("realm", &self.realm())
            .finish_non_exhaustive()
    }
}
