//! [`ZkStore`]: the contract on ephemeral nodes, sessions and watches.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use lock_core::kit::Sessions;
use lock_core::{
    Attempt, BreakMode, Claim, Clock, Contention, Converter, Eviction, Fact, Finding, Guarantees, HeldBy, Lease,
    LockName, LockStore, Publisher, Realm, ReleaseOutcome, RenewalBatch, Result, RunStore, Share, Space, TokenRaiser,
    async_trait,
};
use zookeeper_client::Acls;

use crate::ensemble::Ensemble;
use crate::factory::SessionFactory;
use crate::layout::Layout;
use crate::opener::SessionOpener;
use crate::server_time::ServerTime;

/// The ZooKeeper store. See the crate documentation for the node layout.
///
/// Each handle is independent, like a separate process. All locks of one handle share its sessions.
pub struct ZkStore {
    pub(crate) layout: Layout,
    pub(crate) clock: Clock,
    pub(crate) opener: SessionOpener,
    pub(crate) factory: Arc<SessionFactory>,
    pub(crate) sessions: Sessions<SessionFactory>,
    /// As it was when the store was opened.
    pub(crate) ensemble: Ensemble,
    /// Those of the ensemble, which the core asks for with every request.
    pub(crate) guarantees: Guarantees,
    /// The access control list of every node that is made.
    pub(crate) acls: Acls<'static>,
    pub(crate) server_time: ServerTime,
    /// `false` once the servers have refused a node with a TTL.
    pub(crate) has_ttl_nodes: Arc<AtomicBool>,
}

#[async_trait]
impl LockStore for ZkStore {
    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn facts(&self) -> Vec<Fact> {
        self.ensemble.facts()
    }

    fn realm(&self) -> Realm {
        self.opener.realm_node().realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.request_lock(claim).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.wait_for_turn(claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.sessions.renew_batch(&*self.factory, batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.release_claim(claim, linger).await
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
        self.read_holders(name, space).await
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.read_waiters(name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.list_held(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.evict(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        let (reader, opener) = (self.opener.reader().await?, self.opener.clone());
        Ok(reader.call(|client| async move { Ok(opener.realm_node().replace(&client).await?) }).await?)
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        self.findings().await
    }
}

#[async_trait]
impl Converter for ZkStore {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        self.convert_lease(claim, token, to).await
    }
}

#[async_trait]
impl Publisher for ZkStore {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        self.publish_value(claim, value).await
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        self.wait_for_change(name, seen).await
    }
}

impl fmt::Debug for ZkStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ZkStore")
            .field("opener", &self.opener)
            .field("path", &self.layout.base())
            .field("realm", &self.realm())
            .finish_non_exhaustive()
    }
}
