//! [`CasStore`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{
    Attempt, BreakMode, Claim, Clock, Contention, Converter, Eviction, Fact, Faults, Finding, Guarantees, HandOver,
    HeldBy, Lease, LockName, LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Share, Space,
    StoredRuns, TokenRaiser, async_trait,
};

use crate::admin::{break_lock, diagnose, guarantees, inspect, list, new_realm, prune};
use crate::backend::Backend;
use crate::client::Client;
use crate::config::CasConfig;
use crate::protocol::transaction::Records;
use crate::protocol::{acquire, convert, hand_over, publish, realm, release, renew, runs, wait};

/// A lock store on a [`Backend`].
///
/// Its findings have the codes of [`CasConfig::facts`], then `conditional-writes`, `clock` and `realm`, then those of
/// [`Backend::diagnose`].
pub struct CasStore<B: Backend> {
    records: Arc<Records<B>>,
    guarantees: Guarantees,
}

impl<B: Backend> CasStore<B> {
    /// Returns the guarantees on a backend with a clock whose records survive these faults, for
    /// [`StoreKind::at_best`](lock_core::StoreKind::at_best).
    pub const fn at_best(survives: Faults, is_notified: bool) -> Guarantees {
        guarantees::at_best(survives, is_notified)
    }

    /// Opens the store, and creates its realm if it has none.
    ///
    /// # Errors
    ///
    /// The backend's error, or [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the server ignores
    /// conditional writes.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves at most the records `lh-probe` and `lh-realm`.
    pub async fn open(backend: B, mut config: CasConfig, clock: &Clock) -> Result<CasStore<B>> {
        let client = Client { backend: Arc::new(backend), timeout: config.response_timeout };
        let conditional_writes = guarantees::conditional_writes(&client, &config).await?;
        config.facts.push(conditional_writes);
        let (realm, stamp) = realm::load(&client, config.kind).await?;
        let guarantees = guarantees::guarantees(&config, stamp.date.is_some());
        Ok(CasStore { records: Arc::new(Records::new(client, config, clock.clone(), realm)), guarantees })
    }

    /// Returns the backend. Writing a lock's record through it breaks that lock.
    pub fn backend(&self) -> &B {
        &self.records.client.backend
    }

    /// Deletes the records of free names that have no run records and were last written `idle` ago, and returns
    /// their number. It needs [`Backend::delete`].
    ///
    /// # Errors
    ///
    /// The backend's error, or [`Protocol`](lock_core::ErrorKind::Protocol) for a record that cannot be parsed.
    ///
    /// # Cancel safety
    ///
    /// Some of the records may have been deleted.
    pub async fn prune(&self, idle: Duration) -> Result<u64> {
        prune::prune(&self.records, idle).await
    }
}

#[async_trait]
impl<B: Backend> LockStore for CasStore<B> {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.records.config.facts.clone()
    }

    fn realm(&self) -> Realm {
        locked(&self.records.realm).clone()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        acquire::request(&self.records, claim).await
    }

    async fn wait(&self, claim: &Claim, _held: &Contention) -> Result<()> {
        wait::wait(&self.records, claim).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        renew::renew(&self.records, batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        release::release(&self.records, claim, linger).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        None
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
        inspect::inspect(&self.records, name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        list::list(&self.records, space, after, limit).await
    }

    fn bounds_scans(&self) -> bool {
        true
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        break_lock::break_lock(&self.records, name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        new_realm::new_realm(&self.records).await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        diagnose::diagnose(&self.records).await
    }
}

#[async_trait]
impl<B: Backend> Converter for CasStore<B> {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        convert::convert(&self.records, claim, token, to).await
    }
}

#[async_trait]
impl<B: Backend> Publisher for CasStore<B> {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        publish::publish(&self.records, claim, value).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        inspect::changed(&self.records, name, seen).await
    }
}

#[async_trait]
impl<B: Backend> HandOver for CasStore<B> {
    async fn pass(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        hand_over::pass(&self.records, from, to).await
    }
}

#[async_trait]
impl<B: Backend> RunStore for CasStore<B> {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        runs::read(&self.records, name).await
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        runs::replace(&self.records, name, holder, before, text).await
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        list::list_runs(&self.records, after, limit).await
    }
}

impl<B: Backend> fmt::Debug for CasStore<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CasStore").field("backend", &self.records.client.backend).finish_non_exhaustive()
    }
}
