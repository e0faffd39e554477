//! [`ConsulStore`]: the store's contract.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::suggest_certificate;
use lock_core::{
    Attempt, BreakMode, Claim, Clock, Contention, Converter, Eviction, Fact, Finding, Guarantees, HeldBy, Holder,
    LockName, LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Space, TokenRaiser,
    async_trait,
};

use crate::admin::{diagnose, init};
use crate::client::CallKind;
use crate::config::ConsulConfig;
use crate::fence::FenceCondition;
use crate::protocol::Backend;

/// The Consul store. See the crate documentation for the key layout.
///
/// Each handle is independent, like a separate process. All locks of one handle share its sessions.
pub struct ConsulStore {
    backend: Arc<Backend>,
}

impl ConsulStore {
    /// The finding codes that every diagnosis includes. The store's page in `docs/stores/` explains them.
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
        Ok(ConsulStore { backend: Arc::new(init::connect(&config, clock).await.map_err(explain)?) })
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
        let key = self.backend.layout.lock_key(name);
        let pair = self.backend.client.read_key(CallKind::Request, &key).await?;
        if !pair.is_held() {
            return Ok(None);
        }
        let by = self.backend.holder_of(&pair).await?.filter(|by| by.holder == Some(holder) && !by.vacant);
        Ok(by.map(|_| FenceCondition { key, session: pair.session, index: pair.modify_index }))
    }
}

#[async_trait]
impl LockStore for ConsulStore {
    fn guarantees(&self) -> Guarantees {
        self.backend.facts.guarantees().limits(self.backend.ttl_range.limits())
    }

    fn facts(&self) -> Vec<Fact> {
        self.backend.facts.all().into_iter().cloned().collect()
    }

    fn realm(&self) -> Realm {
        self.backend.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.backend.request(claim).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.backend.wait(claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.backend.sessions.renew_batch(&*self.backend, batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.backend.release(claim, linger).await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        None
    }

    fn converter(&self) -> Option<&dyn Converter> {
        None
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(&*self.backend)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(&*self.backend)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.backend.inspect(name, space).await
    }

    async fn waiters(&self, _name: &LockName, _space: Space) -> Result<Vec<HeldBy>> {
        Ok(Vec::new())
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.backend.list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, mode: BreakMode) -> Result<Option<Eviction>> {
        self.backend.evict(name, seen, mode).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.backend.begin_realm().await
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.backend.findings().await
    }

    async fn close(&self) {
        self.backend.end_unused_sessions().await;
    }
}

impl fmt::Debug for ConsulStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsulStore")
            .field("agents", &self.backend.client)
            .field("prefix", &self.backend.layout.prefix())
            .field("realm", &self.realm())
            .finish_non_exhaustive()
    }
}
