//! One handle on several runtimes, of which one is idle.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Clock, LockStore, ReleaseOutcome};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::{bounded, equal, eventually};
use tokio::runtime::{Builder, Runtime};

use crate::fixture::{keys, secs, shared_server, unique_name};

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

async fn open() -> Arc<EtcdStore> {
    Arc::new(EtcdStore::connect(EtcdConfig::new(shared_server().endpoints()), &Clock::system()).await.unwrap())
}

async fn request_lock(store: &EtcdStore, claim: &Claim) {
    let attempt = bounded("a reply", store.request(claim)).await.unwrap();
    assert!(matches!(attempt, Attempt::Granted(_)), "{attempt:?}");
}

/// Waits at the store, as the core does, until the claim is granted.
async fn wait_for_lock(store: &EtcdStore, claim: &Claim) {
    loop {
        match store.request(claim).await.unwrap() {
            Attempt::Granted(_) => return,
            Attempt::Held(held) => store.wait(claim, &held).await.unwrap(),
        }
    }
}

#[test]
fn idle_runtime_does_not_block_others() {
    let (idle, busy) = (runtime(), runtime());
    let store = idle.block_on(open());
    let holder = Claim::new(unique_name("idle"), secs(60));
    let name = holder.name().clone();
    idle.block_on(request_lock(&store, &holder));
    // This waiter opens the watch, and is then no longer polled.
    let waiting = store.clone();
    let first = Claim::queueing(name.clone(), secs(60));
    let place = first.clone();
    let task = idle.spawn(async move { wait_for_lock(&waiting, &place).await });
    idle.block_on(async {
        eventually("the waiter to queue", async || equal(keys(shared_server(), name.as_str()).len(), 2)).await;
    });
    // A session of another TTL is being opened on the idle runtime.
    let opening = store.clone();
    let other = Claim::new(unique_name("other"), secs(77));
    let cut_off = other.clone();
    idle.spawn(async move { opening.request(&cut_off).await });
    idle.block_on(async { tokio::task::yield_now().await });

    busy.block_on(async {
        let last = Claim::queueing(name.clone(), secs(60));
        assert!(matches!(bounded("a reply", store.request(&last)).await.unwrap(), Attempt::Held(_)));
        let waiter = wait_for_lock(&store, &last);
        assert_eq!(bounded("a release", store.release(&holder, Duration::ZERO)).await.unwrap(), ReleaseOutcome::Held);
        assert_eq!(bounded("a withdrawal", store.release(&first, Duration::ZERO)).await.unwrap(), ReleaseOutcome::Held);
        bounded("the waiter's grant", waiter).await;
        request_lock(&store, &Claim::new(unique_name("same-session"), secs(77))).await;
        store.release(&last, Duration::ZERO).await.unwrap();
    });
    drop(task);
}
