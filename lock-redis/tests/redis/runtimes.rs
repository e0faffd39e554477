//! Programs with several runtimes, any of which may be idle or have ended.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Clock, LockStore, ReleaseOutcome, RenewalBatch, RenewalOutcome};
use lock_redis::{RedisConfig, RedisStore};
use tokio::runtime::{Builder, Runtime};

use crate::fixture::{LONG_TTL, grant, name, open, server};

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Requests, renews, waits and releases.
async fn exercise(store: &RedisStore, held: &Claim) {
    let batch = RenewalBatch::new(&Clock::system(), [held.clone()]);
    store.renew(&batch).await.unwrap();
    assert!(matches!(batch.iter().next().unwrap().outcome(), Some(RenewalOutcome::HeldFor(_))));
    let claim = Claim::new(name("other"), LONG_TTL);
    grant(store, &claim).await;
    let held = lock_core::Contention::new(lock_core::HeldBy::default(), LONG_TTL);
    store.wait(&Claim::new(name("other"), LONG_TTL), &held).await.unwrap();
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

#[test]
fn idle_or_dropped_runtime_does_not_block_others() {
    let server = server();
    let (idle, ended, other) = (runtime(), runtime(), runtime());
    // A reply that another runtime has to read would not come within this time.
    let url = format!("{}?connect_timeout=20s&response_timeout=20s", server.url());
    let config = RedisConfig::from_url(&url.parse().unwrap()).unwrap();
    let store = Arc::new(idle.block_on(RedisStore::connect(config)).unwrap());
    let held = Claim::new(name("held"), LONG_TTL);
    idle.block_on(grant(&store, &held));
    ended.block_on(exercise(&store, &held));
    drop(ended);
    let used = other.block_on(async { tokio::time::timeout(LONG_TTL / 60, exercise(&store, &held)).await });
    used.expect("an idle runtime should not block others");
    idle.block_on(exercise(&store, &held));
}

#[test]
fn dropped_runtime_leaves_no_connection() {
    let server = server();
    let clients = || server.cli(&["CLIENT", "LIST"]).lines().count();
    let store = runtime().block_on(open(&server.url()));
    let before = clients();
    for _ in 0..3 {
        runtime().block_on(acquire_and_release(&store));
    }
    lock_testkit::until("the closing of the runtimes' connections", || (clients() <= before).then_some(()));
}

async fn acquire_and_release(store: &RedisStore) {
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(store, &claim).await;
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}
