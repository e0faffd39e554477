//! [`Rivals`]: two stores whose calls a test interleaves, and the steps of such tests.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::steps::{grant, request};
use lock_core::{Attempt, BreakMode, Claim, Clock, Eviction, LockName, LockStore, Share};
use lock_testkit::fixture::retry;
use lock_testkit::{Server as _, ZooKeeper};
use lock_zk::{ZkConfig, ZkStore};

use crate::fixture::{config, secs, shared_server, unique_name};
use crate::relay::Relay;

/// The longest session of the shared server. Nothing renews a bare claim, so it must outlast the test.
pub(crate) const TTL: Duration = secs(120);

/// A tick for stores that send no heartbeats. It gives a placeholder a minute, and a revocation half of that.
pub(crate) const LONG_TICK: Duration = secs(15);

pub(crate) struct Rivals {
    pub(crate) relay: Relay,
    /// Connected through the relay.
    pub(crate) ours: Arc<ZkStore>,
    pub(crate) theirs: Arc<ZkStore>,
}

impl Rivals {
    pub(crate) async fn connect() -> Rivals {
        Rivals::connect_to(shared_server()).await
    }

    pub(crate) async fn connect_to(zookeeper: &ZooKeeper) -> Rivals {
        let relay = Relay::to(zookeeper.ports()[0]).await;
        let ours = patient_store(relay.endpoints(), LONG_TICK, &Clock::system()).await;
        let theirs = patient_store(zookeeper.endpoints(), LONG_TICK, &Clock::system()).await;
        Rivals { relay, ours, theirs }
    }
}

/// A configuration whose timeouts outlast a paused request.
pub(crate) fn patient_config(endpoints: Vec<String>, tick: Duration) -> ZkConfig {
    let mut config = config(endpoints);
    config.tick = Some(tick);
    config.response_timeout = Some(TTL);
    config.connect_timeout = TTL;
    config
}

/// Returns a store that has a session of [`TTL`]. Its reads share that session, and so its long response timeout.
pub(crate) async fn patient_store(endpoints: Vec<String>, tick: Duration, clock: &Clock) -> Arc<ZkStore> {
    let store = ZkStore::connect(patient_config(endpoints, tick), clock).await.unwrap();
    let first = hold(&store, &unique_name("first"), Share::Lock).await;
    release(&store, &first).await;
    Arc::new(store)
}

pub(crate) fn permit(limit: u32) -> Share {
    Share::Permit(limit.try_into().unwrap())
}

pub(crate) fn claim(name: &LockName, share: Share) -> Claim {
    Claim::queueing(name.clone(), TTL).with_share(share)
}

pub(crate) async fn is_granted(store: &ZkStore, claim: &Claim) -> bool {
    matches!(request(store, claim).await, Attempt::Granted(_))
}

/// Requests a lock that must be granted, and returns its token.
pub(crate) async fn token_of(store: &ZkStore, claim: &Claim) -> u64 {
    grant(store, claim).await.number()
}

/// Returns a new claim, which must be granted.
pub(crate) async fn hold(store: &ZkStore, name: &LockName, share: Share) -> Claim {
    let holder = claim(name, share);
    grant(store, &holder).await;
    holder
}

/// Returns a new claim, which must wait.
pub(crate) async fn enqueue(store: &ZkStore, name: &LockName, share: Share) -> Claim {
    let waiter = claim(name, share);
    assert!(!is_granted(store, &waiter).await, "a new {share} claim on \"{name}\" was granted, but should wait");
    waiter
}

pub(crate) async fn release(store: &ZkStore, claim: &Claim) {
    retry(|| store.release(claim, Duration::ZERO)).await;
}

pub(crate) async fn break_lease(store: &ZkStore, claim: &Claim, mode: BreakMode) -> Eviction {
    let holders = store.inspect(claim.name(), claim.share().space()).await.unwrap();
    let seen = holders.iter().find(|by| by.holder == Some(claim.holder())).expect("the claim should hold the lock");
    retry(|| store.break_lock(claim.name(), seen, mode)).await.unwrap()
}
