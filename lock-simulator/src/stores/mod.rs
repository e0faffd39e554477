//! [`Servers`]: the servers of a run, and the stores through which processes reach them.

mod bucket;
mod deployment;
mod remote;

use std::sync::Arc;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::Random;
use lock_core::{Clock, LockStore, MemoryStore, Quorum, Result};

use self::bucket::{Bucket, RemoteBucket};
pub(crate) use self::deployment::{Deployment, Side, connect_moving};
use self::remote::Remote;
use crate::link::{Availability, Link};
use crate::process::Process;
use crate::scenario::{HostPlan, Scenario, StoreKind};

/// The servers of one store.
pub(crate) struct Servers {
    pub(crate) kind: StoreKind,
    scenario: Arc<Scenario>,
    data: Data,
    pub(crate) availability: Vec<Arc<Availability>>,
}

enum Data {
    /// One store, or the members of a quorum.
    Memory(Vec<MemoryStore>),
    Cas {
        bucket: Arc<Bucket>,
        config: CasConfig,
    },
}

impl Servers {
    /// Creates empty servers, each with the next clock.
    pub(crate) fn new(scenario: Arc<Scenario>, kind: StoreKind, mut next_clock: impl FnMut() -> Clock) -> Servers {
        let data = match kind {
            StoreKind::Queued | StoreKind::TwoStepQueue => Data::Memory(vec![MemoryStore::with_clock(next_clock())]),
            StoreKind::Polled => Data::Memory(vec![MemoryStore::with_clock(next_clock()).without_queue()]),
            StoreKind::Sessions | StoreKind::IdleSessions => {
                Data::Memory(vec![MemoryStore::with_sessions(next_clock())])
            }
            StoreKind::PolledSessions => Data::Memory(vec![MemoryStore::with_sessions(next_clock()).without_queue()]),
            StoreKind::Quorum { members } => {
                Data::Memory((0..members).map(|_| MemoryStore::with_clock(next_clock())).collect())
            }
            StoreKind::Cas { is_notified, has_clock } => {
                let mut config = CasConfig::new("simulated");
                config.probes_writes = false;
                config.is_notified = is_notified;
                Data::Cas { bucket: Arc::new(Bucket::new(has_clock.then(next_clock))), config }
            }
        };
        let count = match &data {
            Data::Memory(stores) => stores.len(),
            Data::Cas { .. } => 1,
        };
        Servers { kind, scenario, data, availability: (0..count).map(|_| Arc::default()).collect() }
    }

    /// The servers' data, without a link in between. It is empty for `lock-cas`.
    pub(crate) fn memory_stores(&self) -> &[MemoryStore] {
        match &self.data {
            Data::Memory(stores) => stores,
            Data::Cas { .. } => &[],
        }
    }

    /// Opens the store for a process, over new links.
    pub(crate) async fn open(
        &self,
        process: &Arc<Process>,
        plan: HostPlan,
        clock: &Clock,
        random: &mut Random,
    ) -> Result<Arc<dyn LockStore>> {
        let mut link_to = |server: usize| {
            let server = self.availability[server].clone();
            Link::new(process.clone(), server, self.scenario.clone(), plan, random.next_u64())
        };
        let stores = match &self.data {
            Data::Memory(stores) => stores,
            Data::Cas { bucket, config } => {
                let backend = RemoteBucket { bucket: bucket.clone(), link: link_to(0).with_proxy() };
                return Ok(Arc::new(CasStore::open(backend, config.clone(), clock).await?));
            }
        };
        let kind = self.kind;
        let mut remotes: Vec<Arc<dyn LockStore>> = Vec::new();
        for (server, store) in stores.iter().enumerate() {
            remotes.push(Arc::new(Remote { store: store.clone(), link: link_to(server), kind }));
        }
        if !kind.is_quorum() {
            return Ok(remotes.remove(0));
        }
        // Each process has a slightly different TTL.
        let longest_ttl = self.scenario.ttl * 11 / 10;
        Ok(Arc::new(Quorum::open(remotes).await?.longest_ttl(longest_ttl)))
    }
}
