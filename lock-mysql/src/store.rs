//! [`MySqlStore`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::sql::Home;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Error, ErrorKind, Eviction, Fact, Finding, Guarantees, HandOver,
    HeldBy, LockName, LockStore, Publisher, RaiseOutcome, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Space,
    TokenRaiser, async_trait,
};

use crate::batcher::Batcher;
use crate::database::Database;
use crate::diagnose;
use crate::poller::Poller;
use crate::pruner::Pruner;
use crate::row_decoder::RowDecoder;
use crate::row_name::row_name_of;
use crate::run_reads::RunReads;
use crate::statement::Value;
use crate::statements::Statements;

/// The MySQL and MariaDB store, which keeps leases as table rows. Readers and permit holders each have their
/// own row.
///
/// By default each runtime uses one connection for lock operations, and renewals bypass its queue.
/// Connections open on demand and close after a minute of inactivity. Concurrent operations are batched into
/// one message.
///
/// # Cancel safety
///
/// The server may still execute an operation whose future was dropped. Its effect lasts at most one TTL.
pub struct MySqlStore {
    pub(crate) database: Arc<Database>,
    pub(crate) statements: Arc<Statements>,
    pub(crate) decoder: Arc<RowDecoder>,
    pub(crate) batcher: Batcher,
    pub(crate) pruner: Arc<Pruner>,
    pub(crate) poller: Poller,
    pub(crate) guarantees: Guarantees,
    pub(crate) facts: Vec<Fact>,
    pub(crate) has_one_writer: bool,
    /// True if the server logs statements, so that a request waits for a fenced transaction.
    pub(crate) logs_statements: bool,
    pub(crate) run_reads: RunReads,
}

#[async_trait]
impl LockStore for MySqlStore {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts.clone()
    }

    fn realm(&self) -> Realm {
        self.decoder.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.request_claim(claim).await
    }

    async fn wait(&self, claim: &Claim, _held: &Contention) -> Result<()> {
        self.poller.until_open(claim).await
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
        Some(self)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(self)
    }

    fn hand_over(&self) -> Option<&dyn HandOver> {
        Some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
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
        self.begin_realm().await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        diagnose::findings(&self.database, &self.guarantees, &self.realm()).await
    }
}

#[async_trait]
impl TokenRaiser for MySqlStore {
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
        if number >= i64::MAX as u64 {
            let text = format!("token {number} is too large for the lease table");
            return Err(Error::refused(ErrorKind::Protocol, text));
        }
        let values = [row_name_of(claim), claim.holder().into(), Value::Number(number)];
        for home in Home::of(claim) {
            let statement = match home {
                Home::Name => &self.statements.raise,
                Home::Share => &self.statements.shares.raise,
            };
            if self.database.run(statement.with(&values)).await?.changed() {
                return Ok(RaiseOutcome::Raised);
            }
        }
        Ok(RaiseOutcome::Refused)
    }

    fn record_store(&self) -> Option<&dyn lock_core::RecordStore> {
        None
    }
}

impl MySqlStore {
    /// The finding codes that every diagnosis includes. The store's page in `docs/stores/` explains them.
    pub const FINDING_CODES: &'static [&'static str] = diagnose::FINDING_CODES;
}

impl fmt::Debug for MySqlStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MySqlStore")
            .field("config", self.database.config())
            .field("realm", &self.realm())
            .finish_non_exhaustive()
    }
}
