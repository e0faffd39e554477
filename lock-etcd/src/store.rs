//! [`EtcdStore`]: the store's contract.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use lock_core::kit::suggest_certificate;
use lock_core::{
    Attempt, BreakMode, Claim, Clock, Contention, Converter, Eviction, Fact, Finding, Guarantees, HeldBy, Holder,
    Lease, LockName, LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Share, Space,
    TokenRaiser, async_trait,
};

use crate::backend::Backend;
use crate::config::EtcdConfig;
use crate::diagnose;
use crate::fence_condition::FenceCondition;
use crate::lock_key::LockKey;
use crate::members::Members;

/// The etcd store. See the crate documentation for the key layout.
///
/// Each handle is independent, like a separate process. All locks of one handle share its sessions and
/// watches.
pub struct EtcdStore {
    pub(crate) backend: Arc<Backend>,
}

impl EtcdStore {
    /// The finding codes that every diagnosis includes. The store's page in `docs/stores/` explains them.
    pub const FINDING_CODES: &'static [&'static str] = diagnose::FINDING_CODES;

    /// Connects and lists the members. `clock` timestamps the sessions, and must be the clock that the locks
    /// use.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`], [`Unavailable`], [`TimedOut`], [`Denied`] or [`Protocol`].
    ///
    /// # Cancel safety
    ///
    /// At most, the realm key is created.
    ///
    /// [`InvalidConfig`]: lock_core::ErrorKind::InvalidConfig
    /// [`Unavailable`]: lock_core::ErrorKind::Unavailable
    /// [`TimedOut`]: lock_core::ErrorKind::TimedOut
    /// [`Denied`]: lock_core::ErrorKind::Denied
    /// [`Protocol`]: lock_core::ErrorKind::Protocol
    pub async fn connect(config: EtcdConfig, clock: &Clock) -> Result<EtcdStore> {
        let members = Members::new(&config)?;
        let explain = |error| if config.tls.is_some() { suggest_certificate(error) } else { error };
        Ok(EtcdStore { backend: Arc::new(Backend::connect(members, &config, clock).await.map_err(explain)?) })
    }

    /// Returns the condition that fences this holder's writes inside etcd, or `None` if it does not hold the
    /// lock.
    ///
    /// # Errors
    ///
    /// As for [`inspect`](LockStore::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn fence_condition(&self, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
        let (_, keys) = self.backend.read_holder_keys(Space::Locks, name).await?;
        let is_holder = |key: &LockKey| self.backend.held_by(key).holder == Some(holder);
        Ok(keys.into_iter().find(is_holder).map(|key| FenceCondition {
            key: key.key,
            create_revision: key.create_revision,
            mod_revision: key.mod_revision,
        }))
    }
}

#[async_trait]
impl LockStore for EtcdStore {
    fn guarantees(&self) -> Guarantees {
        self.backend.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.backend.facts.clone()
    }

    fn realm(&self) -> Realm {
        self.backend.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let backend = &self.backend;
        if backend.is_etcdctl_check_due(claim) {
            // Boxed, so that the future of other requests stays small.
            return Box::pin(join(backend.request(claim), backend.warn_of_etcdctl(claim.name()))).await.0;
        }
        backend.request(claim).await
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
        Some(self)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        Some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        Some(self)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.backend.read_holders(space, name).await
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.backend.read_waiters(space, name).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.backend.list_held(space, after, limit).await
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
}

#[async_trait]
impl Converter for EtcdStore {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        self.backend.convert(claim, token, to).await
    }
}

#[async_trait]
impl Publisher for EtcdStore {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        self.backend.publish(claim, value).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        self.backend.wait_for_news(name, seen).await
    }
}

impl fmt::Debug for EtcdStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdStore")
            .field("members", &self.backend.members)
            .field("prefix", &self.backend.layout.prefix())
            .field("realm", &self.realm())
            .finish_non_exhaustive()
    }
}
