//! [`CasStore`].

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::{background_runtime, locked};
use lock_core::{
    Attempt, BreakMode, Claim, Clock, Contention, Converter, Error, ErrorKind, Eviction, Evidence, Fact, Faults,
    Finding, Guarantees, HeldBy, Lease, Listing, LockName, LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch,
    Result, RunStore, Share, Space, StoreHints, StoredRuns, TokenRaiser, async_trait,
};
use tokio::sync::OnceCell;

use crate::admin::conditional_writes::ConditionalWrites;
use crate::admin::pruner::Pruner;
use crate::admin::{break_lock, diagnose, guarantees, inspect, list, new_realm, prune};
use crate::backend::Backend;
use crate::client::{Client, Policy};
use crate::config::CasConfig;
use crate::protocol::records::Records;
use crate::protocol::{acquire, convert, publish, realm, release, renew, runs, wait};

/// A lock store on a [`Backend`].
///
/// Its findings have the codes of [`CasConfig::facts`], then `conditional-writes`, `clock` and `realm`, then those of
/// [`Backend::diagnose`].
pub struct CasStore<B: Backend> {
    records: Arc<Records<B>>,
    pruner: Arc<Pruner<B>>,
    /// The guarantees if conditional writes work.
    guarantees: Guarantees,
    conditional_writes: ConditionalWrites,
    /// Set once the store may grant locks. A panic leaves it unset.
    prepared: AssertUnwindSafe<OnceCell<()>>,
}

impl<B: Backend> CasStore<B> {
    /// Returns the guarantees on a backend with a clock whose records survive these faults, for
    /// [`StoreKind::at_best`](lock_core::StoreKind::at_best). Waiters are queued with or without notifications.
    pub const fn at_best(survives: Faults, _is_notified: bool) -> Guarantees {
        guarantees::at_best(survives)
    }

    /// Opens the store, and creates its realm if it has none.
    ///
    /// If [`CasConfig::probes_writes`] is set, it tests the server. If the facts also promise that records survive a
    /// fault, several writers race, and a server that accepts two of them loses that promise.
    ///
    /// # Errors
    ///
    /// The backend's error, or [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the server ignores or
    /// always refuses conditional writes.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves at most the records `lh-probe` and `lh-realm`.
    pub async fn open(backend: B, config: CasConfig, clock: &Clock) -> Result<CasStore<B>> {
        let client = Client::new(backend, config.response_timeout);
        let fact = guarantees::probe_at_connect(&client, &config).await?;
        let found = realm::load(&client, config.kind, &Policy::SETUP).await?;
        let has_clock = found.stamp.date.is_some();
        let records = Records::new(client, config, clock.clone(), found.realm);
        let is_weakened = fact.evidence == Evidence::Unknown && !records.config.survived_faults().is_empty();
        let store = CasStore::new(records, has_clock, Some(fact));
        if is_weakened {
            background_runtime()?.spawn(store.conditional_writes.clone().retest(Arc::downgrade(&store.records)));
        }
        Ok(store)
    }

    /// Opens the store without writing to it, for [`Driver::open_existing`](lock_core::Driver::open_existing).
    ///
    /// The first request for a lock does the rest of [`open`](CasStore::open). It fails with
    /// [`TooWeak`](ErrorKind::TooWeak) if the server then loses a promise. Until a store has been used, its realm is
    /// `KIND:unused`.
    ///
    /// # Errors
    ///
    /// The backend's error.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn open_lazy(backend: B, config: CasConfig, clock: &Clock) -> Result<CasStore<B>> {
        let client = Client::new(backend, config.response_timeout);
        let found = realm::find(&client, &Policy::SETUP).await?;
        let has_clock = found.stamp.date.is_some();
        let realm = found.realm.unwrap_or_else(|| realm::unused(config.kind));
        let records = Records::new(client, config, clock.clone(), realm);
        Ok(CasStore::new(records, has_clock, None))
    }

    fn new(records: Records<B>, has_clock: bool, conditional_writes: Option<Fact>) -> CasStore<B> {
        let records = Arc::new(records);
        CasStore {
            guarantees: guarantees::guarantees(&records.config, has_clock),
            pruner: Arc::new(Pruner::new(records.clone())),
            records,
            prepared: AssertUnwindSafe(OnceCell::new_with(conditional_writes.is_some().then_some(()))),
            conditional_writes: ConditionalWrites::new(conditional_writes),
        }
    }

    async fn prepare(&self) -> Result<()> {
        let fact = guarantees::probe_at_connect(&self.records.client, &self.records.config).await?;
        let fact = self.conditional_writes.note(fact);
        // The caller may have checked the guarantees already.
        if self.guarantees.given([&fact]) != self.guarantees {
            // The privilege for the test may be missing only for now.
            let kind = if fact.evidence == Evidence::Unknown { ErrorKind::Denied } else { ErrorKind::TooWeak };
            return Err(Error::refused(kind, fact.finding().text));
        }
        Ok(())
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

    /// Returns the time to pass to [`prune`](CasStore::prune) if the user gives none: [`CasConfig::prune_after`], or
    /// [`CasConfig::DEFAULT_PRUNE_AFTER`] if that is zero.
    pub fn default_idle(&self) -> Duration {
        let prune_after = self.records.config.prune_after;
        if prune_after.is_zero() { CasConfig::DEFAULT_PRUNE_AFTER } else { prune_after }
    }
}

#[async_trait]
impl<B: Backend> LockStore for CasStore<B> {
    fn guarantees(&self) -> Guarantees {
        self.guarantees.given(self.conditional_writes.get().as_ref())
    }

    fn facts(&self) -> Vec<Fact> {
        self.records.config.facts.iter().cloned().chain(self.conditional_writes.get()).collect()
    }

    fn realm(&self) -> Realm {
        locked(&self.records.realm).clone()
    }

    fn hints(&self) -> StoreHints {
        let mut hints = self.backend().hints();
        hints.bounds_scans = true;
        hints
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.prepared.get_or_try_init(|| self.prepare()).await?;
        let pruner = self.pruner.clone();
        acquire::request(&self.records, claim, move |name| pruner.note_new_name(name)).await
    }

    async fn wait(&self, claim: &Claim, _held: &Contention) -> Result<()> {
        wait::wait(&self.records, claim).await;
        Ok(())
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

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        inspect::inspect(&self.records, name, space).await
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        inspect::waiters(&self.records, name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        list::list(&self.records, space, after, limit).await
    }

    async fn list_all(&self, _timeout: Duration) -> Result<Listing> {
        list::list_all(&self.records).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        break_lock::break_lock(&self.records, name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        new_realm::new_realm(&self.records).await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        let records = &self.records;
        let may_create = self.prepared.initialized();
        let fact = guarantees::probe_in_diagnosis(&records.client, &records.config, may_create).await?;
        diagnose::diagnose(records, &self.conditional_writes.note(fact)).await
    }

    async fn close(&self) {
        // A short command would otherwise exit before the deletions that its name has triggered.
        self.pruner.finish().await;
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
