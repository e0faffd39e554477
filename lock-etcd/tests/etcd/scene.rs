//! [`Scene`]: two processes and one name, for tests that fix the order of their steps.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, GetOptions, KeyValue};
use futures_util::FutureExt as _;
use lock_conformance::steps::{grant, name};
use lock_core::{Attempt, BreakMode, Claim, Clock, Contention, Converter, HeldBy, LockName, LockStore, Share, Space};
use lock_etcd::EtcdStore;
use lock_testkit::{Etcd, bounded};

use crate::fixture::{non_retrying_locks, non_retrying_store_in, secs, shared_server, unique_name};
use crate::relay::Relay;

pub(crate) const TTL: Duration = secs(60);
/// A waiter with this TTL queues on a short lease, and moves its key when it is admitted.
pub(crate) const LONG_TTL: Duration = secs(600);

/// The marker of every call on the keys of the name.
pub(crate) const ANY_CALL: &str = "job/";
/// The marker of a call that may write a holder's record.
pub(crate) const WRITE: &str = "\"holder\"";
/// The marker of the read with which a renewal begins.
pub(crate) const RENEWAL: &str = "%gone/";

pub(crate) fn permit(limit: u32) -> Share {
    Share::Permit(limit.try_into().unwrap())
}

pub(crate) fn job() -> LockName {
    name("job")
}

pub(crate) fn trying(share: Share) -> Claim {
    Claim::new(job(), TTL).with_share(share)
}

pub(crate) fn queueing(share: Share) -> Claim {
    Claim::queueing(job(), TTL).with_share(share)
}

pub(crate) fn candidate() -> Claim {
    queueing(Share::Lock).with_value(&b"address"[..])
}

/// A claim of each kind that has its own way through the queue.
pub(crate) fn each_waiter() -> [Claim; 5] {
    let with_long_ttl = Claim::queueing(job(), LONG_TTL);
    [queueing(Share::Lock), queueing(Share::Read), queueing(permit(1)), candidate(), with_long_ttl]
}

/// A waiter that excludes this claim.
pub(crate) fn rival_of(claim: &Claim) -> Claim {
    queueing(if claim.share().space() == Space::Permits { permit(1) } else { Share::Lock })
}

#[track_caller]
pub(crate) fn assert_held(attempt: lock_core::Result<Attempt>) {
    assert!(matches!(attempt, Ok(Attempt::Held(_))), "expected a refusal, got {attempt:?}");
}

pub(crate) async fn expect_held(store: &EtcdStore, claim: &Claim) -> Contention {
    match store.request(claim).await.unwrap() {
        Attempt::Held(held) => held,
        Attempt::Granted(_) => panic!("expected a refusal, but {claim:?} was granted"),
    }
}

/// Requests a new claim that must be granted, and returns it.
pub(crate) async fn holding(store: &EtcdStore, claim: Claim) -> Claim {
    grant(store, &claim).await;
    claim
}

/// Requests a new claim that must wait, and returns it.
pub(crate) async fn waiting(store: &EtcdStore, claim: Claim) -> Claim {
    expect_held(store, &claim).await;
    claim
}

pub(crate) async fn release(store: &EtcdStore, claim: &Claim) {
    store.release(claim, Duration::ZERO).await.unwrap();
}

/// Makes a conversion that must succeed, and returns the token after it.
pub(crate) async fn convert(store: &EtcdStore, claim: &Claim, token: u64, to: Share) -> u64 {
    store.convert(claim, token, to).await.unwrap().expect("the conversion was refused").token.unwrap().number()
}

/// Two handles with a dedicated prefix. Nothing renews their claims unless the test does.
pub(crate) struct Scene {
    /// Its calls pass through the relay.
    pub(crate) ours: Arc<EtcdStore>,
    pub(crate) theirs: Arc<EtcdStore>,
    pub(crate) relay: Relay,
    pub(crate) prefix: String,
    pub(crate) client: Client,
}

impl Scene {
    pub(crate) async fn new() -> Scene {
        Scene::on(shared_server()).await
    }

    pub(crate) async fn on(etcd: &Etcd) -> Scene {
        let prefix = format!("{}/", unique_name("scene"));
        let relay = Relay::to(&etcd.endpoints()[0]).await;
        let theirs = non_retrying_store_in(&prefix, etcd.endpoints(), &Clock::system()).await;
        let ours = non_retrying_store_in(&prefix, vec![relay.endpoint.clone()], &Clock::system()).await;
        let client = Client::connect(etcd.endpoints(), None).await.unwrap();
        Scene { ours, theirs, relay, prefix, client }
    }

    /// The keys of the name, oldest first.
    pub(crate) async fn queue(&self, space: Space) -> Vec<KeyValue> {
        let directory = if space == Space::Permits { "%permits/" } else { "" };
        let range = format!("{}{directory}job/", self.prefix);
        let options = GetOptions::new().with_prefix();
        let mut keys = self.client.kv_client().get(range, Some(options)).await.unwrap().take_kvs();
        keys.sort_by_key(KeyValue::create_revision);
        keys
    }

    /// The oldest holder.
    pub(crate) async fn holder(&self, space: Space) -> HeldBy {
        self.theirs.inspect(&job(), space).await.unwrap().into_iter().next().expect("the name is free")
    }

    pub(crate) async fn break_holder(&self, space: Space, mode: BreakMode) {
        self.theirs.break_lock(&job(), &self.holder(space).await, mode).await.unwrap().unwrap();
    }

    /// Renews our session of this TTL. Its orphaned keys are deleted afterwards, in the background.
    pub(crate) async fn renew_session(&self, ttl: Duration) {
        let guard = non_retrying_locks(&self.ours, ttl).lock(unique_name("other")).acquire().await.unwrap();
        guard.renew().await.unwrap();
        guard.release().await.unwrap();
    }

    /// Releases one of our claims while our `waiter` waits, so that the reply to the release ends the wait.
    pub(crate) async fn release_locally(&self, predecessor: &Claim, waiter: &Claim) {
        let held = expect_held(&self.ours, waiter).await;
        let mut wait = self.ours.wait(waiter, &held);
        assert!((&mut wait).now_or_never().is_none(), "the wait ended before the release");
        release(&self.ours, predecessor).await;
        bounded("the wait", wait).await.unwrap();
    }

    /// Releases one of their claims, so that the watch ends the first wait of our `waiter`, the last in the queue.
    pub(crate) async fn release_remotely(&self, predecessor: &Claim, waiter: &Claim) {
        let held = expect_held(&self.ours, waiter).await;
        let mut wait = self.ours.wait(waiter, &held);
        self.open_watch(&mut wait).await;
        release(&self.theirs, predecessor).await;
        bounded("the wait", wait).await.unwrap();
    }

    /// Polls the first wait of the last claim in the queue, until its watch is open.
    pub(crate) async fn open_watch(&self, wait: impl Future) {
        // After any write, the waiter reads its predecessor again as soon as its watch is open.
        self.client.kv_client().put(format!("{}data", self.prefix), "", None).await.unwrap();
        let queue = self.queue(Space::Locks).await;
        self.relay.hold(queue[queue.len() - 2].key(), wait).await.deliver().await;
    }
}
