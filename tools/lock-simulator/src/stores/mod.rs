//! [`Servers`]: the servers of a run, and the stores through which processes reach them.

mod bucket;
mod highest_tokens;
mod real;
mod remote;
mod stored_lease;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Clock, HeldBy, Holder, LockName, LockStore, MemoryStore, Quorum, Result, Space};

use self::bucket::{Bucket, RemoteBucket};
use self::highest_tokens::HighestTokens;
use self::real::Disturber;
pub(crate) use self::real::RealStore;
use self::remote::{Member, Remote};
pub(crate) use self::stored_lease::StoredLease;
use crate::link::{Availability, Link};
use crate::process::Process;
use crate::rules::QuorumLimits;
use crate::scenario::{HostPlan, Scenario, StoreKind};

/// The servers of one store.
pub(crate) struct Servers {
    pub(crate) kind: StoreKind,
    scenario: Arc<Scenario>,
    data: Data,
    pub(crate) availability: Vec<Arc<Availability>>,
    /// One for each server. They are filled only in a quorum.
    highest_tokens: Vec<Arc<HighestTokens>>,
    /// When each server last lost its data.
    data_lost_at: Mutex<BTreeMap<usize, Duration>>,
}

enum Data {
    /// One store, or the members of a quorum.
    Memory(Vec<MemoryStore>),
    Cas {
        bucket: Arc<Bucket>,
        config: CasConfig,
    },
    Real(RealStore),
}

impl Servers {
    /// Creates empty servers, each with the next clock.
    pub(crate) fn new(scenario: Arc<Scenario>, kind: StoreKind, mut next_clock: impl FnMut() -> Clock) -> Servers {
        let data = match kind {
            StoreKind::Real => unreachable!("a real store is deployed by its factory"),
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
        Servers::of(scenario, kind, data)
    }

    pub(crate) fn real(scenario: Arc<Scenario>, store: RealStore) -> Servers {
        Servers::of(scenario, StoreKind::Real, Data::Real(store))
    }

    fn of(scenario: Arc<Scenario>, kind: StoreKind, data: Data) -> Servers {
        let count = match &data {
            Data::Memory(stores) => stores.len(),
            Data::Cas { .. } | Data::Real(_) => 1,
        };
        Servers {
            kind,
            scenario,
            data,
            data_lost_at: Mutex::default(),
            highest_tokens: (0..count).map(|_| Arc::default()).collect(),
            availability: (0..count).map(|_| Arc::default()).collect(),
        }
    }

    pub(crate) fn refuses_reused_holders(&self) -> bool {
        match &self.data {
            Data::Real(real) => real.inspector.hints().refuses_reused_holders,
            Data::Memory(_) | Data::Cas { .. } => self.kind.is_quorum(),
        }
    }

    /// The servers' data, without a link in between. It is empty for `lock-cas` and real stores.
    pub(crate) fn memory_stores(&self) -> &[MemoryStore] {
        match &self.data {
            Data::Memory(stores) => stores,
            Data::Cas { .. } | Data::Real(_) => &[],
        }
    }

    pub(crate) fn lose_data(&self, server: usize, now: Duration) {
        locked(&self.data_lost_at).insert(server, now);
        self.memory_stores()[server].forget();
    }

    pub(crate) fn data_lost_at(&self, server: usize) -> Option<Duration> {
        locked(&self.data_lost_at).get(&server).copied()
    }

    /// The highest token that each member of a quorum has had for the holder.
    pub(crate) fn highest_tokens(&self, holder: Holder) -> Vec<Option<u64>> {
        self.highest_tokens.iter().map(|tokens| tokens.of(holder)).collect()
    }

    /// The holder's lease at each server. Only a real store can fail, or take any time.
    pub(crate) async fn leases(
        &self,
        name: &LockName,
        space: Space,
        holder: Holder,
    ) -> Result<Vec<Option<StoredLease>>> {
        match &self.data {
            Data::Memory(stores) => {
                let mut leases = Vec::new();
                for store in stores {
                    leases.push(StoredLease::find(&holders_at(store, name, space).await, holder));
                }
                Ok(leases)
            }
            Data::Cas { bucket, .. } => Ok(vec![bucket.lease(name, space, holder)]),
            Data::Real(store) => Ok(vec![store.lease(name, space, holder).await?]),
        }
    }

    async fn open_real(
        &self,
        real: &RealStore,
        process: &Arc<Process>,
        plan: HostPlan,
        random: &mut Random,
    ) -> Result<Arc<dyn LockStore>> {
        let store = real.open(process).await?;
        let proxies = process.proxies.all();
        // The faults strike the connections if there are proxies, and whole calls otherwise.
        let link_plan =
            if proxies.is_empty() { plan } else { HostPlan { latency: plan.latency, ..HostPlan::RELIABLE } };
        for proxy in proxies {
            let random = Random::new(random.next_u64());
            process.spawn(
                Disturber { process: process.clone(), proxy, scenario: self.scenario.clone(), random }.run(plan),
            );
        }
        let link =
            Link::new(process.clone(), &self.availability, 0, self.scenario.clone(), link_plan, random.next_u64());
        Ok(Arc::new(Remote { store, link, kind: self.kind, member: None }))
    }

    /// Opens the store for a process, over new links.
    pub(crate) async fn open(
        &self,
        process: &Arc<Process>,
        plan: HostPlan,
        clock: &Clock,
        quorum_limits: &Arc<QuorumLimits>,
        random: &mut Random,
    ) -> Result<Arc<dyn LockStore>> {
        // One member of a quorum may be so near that it answers before a call has reached the others.
        let near_member = random.below(4) as usize;
        let mut link_to = |server: usize| {
            let is_near = self.kind.is_quorum() && server == near_member;
            let plan = if is_near { HostPlan { latency: HostPlan::RELIABLE.latency, ..plan } } else { plan };
            Link::new(process.clone(), &self.availability, server, self.scenario.clone(), plan, random.next_u64())
        };
        let stores = match &self.data {
            Data::Real(real) => return self.open_real(real, process, plan, random).await,
            Data::Memory(stores) => stores,
            Data::Cas { bucket, config } => {
                let backend = RemoteBucket { bucket: bucket.clone(), link: link_to(0).with_proxy() };
                return Ok(Arc::new(CasStore::open(backend, config.clone(), clock).await?));
            }
        };
        let kind = self.kind;
        let mut remotes: Vec<Arc<dyn LockStore>> = Vec::new();
        for (server, store) in stores.iter().enumerate() {
            let member = kind.is_quorum().then(|| Member {
                index: server,
                limits: quorum_limits.clone(),
                tokens: self.highest_tokens[server].clone(),
            });
            remotes.push(Arc::new(Remote { store: Arc::new(store.clone()), link: link_to(server), kind, member }));
        }
        if !kind.is_quorum() {
            return Ok(remotes.remove(0));
        }
        // A lock may have a longer TTL than its handle, and a lock delay.
        let mut quorum = Quorum::open(remotes).await?.longest_ttl(self.scenario.ttl * 8 / 5);
        if let Some(limit) = self.scenario.settings.member_timeout {
            quorum = quorum.member_timeout(limit);
        }
        Ok(Arc::new(quorum))
    }
}

/// Reads the holders of a name. Unlike `inspect`, a listing neither removes expired entries nor wakes waiters.
pub(crate) async fn holders_at(store: &MemoryStore, name: &LockName, space: Space) -> Vec<HeldBy> {
    let listed = store.list(space, None, usize::MAX).await.unwrap();
    listed.into_iter().find(|(listed, _)| listed == name).map(|(_, holders)| holders).unwrap_or_default()
}
