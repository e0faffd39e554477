//! [`ConsulStore`] and its trait implementations.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::suggest_certificate;
use lock_core::{
    Attempt, BreakMode, Claim, Clock, Contention, Eviction, Fact, Finding, Guarantees, HeldBy, Holder, Listing,
    LockName, LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Space, StoreHints,
    StoredRuns, TokenRaiser, async_trait,
};

use crate::admin::guarantees::Facts;
use crate::admin::inspect::FenceCondition;
use crate::admin::{break_lock, diagnose, init, inspect, list, prune, waiters};
use crate::config::ConsulConfig;
use crate::protocol::editor::Editors;
use crate::protocol::{Context, acquire, publish, release, renew, runs, wait};

/// The Consul store.
///
/// Each handle is independent, like a separate process. All locks of one handle share its sessions.
///
/// # Connections
///
/// Each connection carries one HTTP request at a time, so a late reply cannot be mistaken for another. A process uses
/// up to 16 connections for requests, 16 for releases, 8 for renewals and 8 for waiting. Idle ones are closed, except
/// one for renewals while locks are held. At an agent's connection limit, a process's calls share the connections that
/// it has.
///
/// Behind a proxy that accepts new connections and then closes or ignores them, a holder keeps renewing, but its
/// release can fail. The release is retried in the background. Until a new connection works or the session ends, the
/// lock stays held.
///
/// # Semaphores
///
/// Consul's format keeps a semaphore's holders in one document, and only one write to it can win at a time. A process
/// combines its simultaneous requests and releases into one write, but processes race each other.
///
/// - A busy process writes for a distant one that keeps losing those races. Consul's own clients do not, so a busy one
///   can shut out a distant process.
/// - Combined writes make turns between busy processes less even, because one process can be served several permits at
///   once. Allow for that in `wait`. The permits of one write have the same token.
/// - If the reply to such a write is lost, all of its tries and releases can fail. They leave no permit behind, so
///   retry the tries. Until the response timeout ends that write, the process's other calls for the semaphore wait
///   behind it.
/// - Each permit needs a session, and a process opens at most 16 at a time. Far from Consul, a burst of hundreds of
///   tries therefore times out. Limit their concurrency to a few dozen.
/// - In a burst, `try_acquire_many` can fail with `TimedOut` although permits are free. Use `acquire_many` with a
///   `wait`.
///
/// # Limits
///
/// - Requests for free locks are batched, but each refusal needs a call. So a large burst of tries can time out, and so
///   can a request at the very end of a wait. Such a call has an unknown effect, even if it was never sent. Retry it.
/// - A process is notified for only four to eight names at a time, and polls the others, whose handovers take up to
///   half a second. Allow for that in `wait`, or spread the names over more processes.
pub struct ConsulStore {
    cx: Arc<Context>,
    editors: Editors,
    facts: Facts,
}

impl ConsulStore {
    /// The finding codes that every diagnosis includes.
    ///
    /// The manual, in `docs/` of the `leasehold` package, explains them.
    pub const FINDING_CODES: &'static [&'static str] = diagnose::FINDING_CODES;

    /// Connects and probes the servers, the TTL range and the realm. `clock` timestamps the sessions, and must
    /// be the clock that the locks use.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`], [`Unavailable`], [`TimedOut`], [`Denied`] or [`Protocol`].
    ///
    /// # Cancel safety
    ///
    /// At most, the realm key and the catalog node for sessions are created.
    ///
    /// [`InvalidConfig`]: lock_core::ErrorKind::InvalidConfig
    /// [`Unavailable`]: lock_core::ErrorKind::Unavailable
    /// [`TimedOut`]: lock_core::ErrorKind::TimedOut
    /// [`Denied`]: lock_core::ErrorKind::Denied
    /// [`Protocol`]: lock_core::ErrorKind::Protocol
    pub async fn connect(config: ConsulConfig, clock: &Clock) -> Result<ConsulStore> {
        let explain = |error| if config.tls.is_some() { suggest_certificate(error) } else { error };
        let (cx, facts) = init::connect(&config, clock).await.map_err(explain)?;
        Ok(ConsulStore { cx: Arc::new(cx), editors: Editors::default(), facts })
    }

    /// Returns the condition that fences this holder's writes inside Consul, or `None` if it does not hold
    /// the lock.
    ///
    /// # Errors
    ///
    /// As for [`inspect`](LockStore::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn fence_condition(&self, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
        inspect::fence_condition(&self.cx, name, holder).await
    }

    pub(crate) async fn prune(&self) -> Result<u64> {
        prune::prune(&self.cx).await
    }
}

#[async_trait]
impl LockStore for ConsulStore {
    fn guarantees(&self) -> Guarantees {
        self.facts.guarantees_with(self.cx.ttl_range)
    }

    fn facts(&self) -> Vec<Fact> {
        self.facts.all().into_iter().cloned().collect()
    }

    fn realm(&self) -> Realm {
        self.cx.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        acquire::request(&self.cx, &self.editors, claim).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        wait::wait(&self.cx, claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.cx.sessions.renew_batch(&*self.cx, batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        release::release(&self.cx, &self.editors, claim, linger).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        None
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(self)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        inspect::inspect(&self.cx, name, space).await
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        waiters::list(&self.cx, name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        list::list(&self.cx, space, after, limit).await
    }

    async fn list_all(&self, timeout: Duration) -> Result<Listing> {
        list::list_all(&self.cx, timeout).await
    }

    fn hints(&self) -> StoreHints {
        let mut hints = StoreHints::default();
        hints.bounds_scans = true;
        hints.races_for_permits = true;
        hints
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, mode: BreakMode) -> Result<Option<Eviction>> {
        if seen.waiting {
            return waiters::evict(&self.cx, name, seen).await;
        }
        break_lock::evict(&self.cx, name, seen, mode).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.cx.new_realm().await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        diagnose::diagnose(&self.cx, &self.facts).await
    }

    async fn close(&self) {
        renew::close(&self.cx).await;
    }
}

#[async_trait]
impl Publisher for ConsulStore {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        publish::publish(&self.cx, claim, value).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        publish::changed(&self.cx, name, seen).await
    }
}

#[async_trait]
impl RunStore for ConsulStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        runs::read(&self.cx, name).await
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        runs::replace(&self.cx, name, holder, before, text).await
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        runs::list(&self.cx, after, limit).await
    }
}

impl fmt::Debug for ConsulStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsulStore")
            .field("agents", &self.cx.client.agents.iter().map(|agent| &agent.address).collect::<Vec<_>>())
            .field("prefix", &self.cx.keys.prefix)
            .field("realm", &self.realm())
            .finish_non_exhaustive()
    }
}
