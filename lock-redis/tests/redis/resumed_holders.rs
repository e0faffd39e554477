//! One holder with several leases in succession, as with `as_holder`.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::steps;
use lock_core::{Attempt, Claim, LockStore, Locks, ReleaseOutcome, Share};
use lock_testkit::{Proxy, WAIT_TIMEOUT, redlock_url, until};

use crate::batch::{release_together, set_privileges};
use crate::fixture::{LONG_TTL, grant, is_held, name, open, open_any, reader, request, server};

/// Acquires, releases and acquires again as the same holder. Returns the old claim and the new one.
async fn acquire_twice(store: &dyn LockStore, old: Claim) -> (Claim, Claim) {
    old.set_token(Some(steps::grant(store, &old).await.number()));
    store.release(&old, Duration::ZERO).await.unwrap();
    let new = old.for_member(false);
    new.set_token(Some(steps::grant(store, &new).await.number()));
    (old, new)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_release_spares_a_newer_lease() {
    let servers = [(); 3].map(|()| server());
    let redlock = format!("{}?longest_ttl=10m&member_timeout=30s&response_timeout=30s", redlock_url(&servers));
    let single: Arc<dyn LockStore> = open(&format!("{}?prefix=single:", servers[0].url())).await;
    for store in [single, open_any(&redlock).await.unwrap()] {
        for (share, linger) in [(Share::Lock, Duration::ZERO), (Share::Lock, LONG_TTL), (Share::Read, Duration::ZERO)] {
            let claim = Claim::new(name(&format!("{share} {linger:?}")), LONG_TTL).with_share(share);
            let (old, new) = acquire_twice(&*store, claim).await;
            assert_eq!(store.release(&old, linger).await.unwrap(), ReleaseOutcome::NotHeld, "{old:?}");
            assert_eq!(store.release(&new, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held, "{new:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batched_release_spares_a_newer_lease() {
    let server = server();
    let store = open(&server.url()).await;
    let (old, _new) = acquire_twice(&*store, Claim::new(name("job"), LONG_TTL)).await;
    // Without `MGET`, a batch runs its releases one by one.
    for privilege in ["+mget", "-mget"] {
        set_privileges(&server, &[privilege]);
        for released in release_together(&server, &store, &[old.clone(), old.clone()]).await {
            assert_eq!(released.unwrap(), ReleaseOutcome::NotHeld);
        }
    }
    assert!(is_held(&store, "job").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_lease_writes_no_run_record() {
    let server = server();
    let store = open(&server.url()).await;
    let (old, new) = acquire_twice(&*store, Claim::new(name("job"), LONG_TTL)).await;
    let runs = store.run_store().unwrap();
    assert!(!runs.replace_runs(old.name(), Some(&old), None, Some("late")).await.unwrap());
    assert!(runs.replace_runs(new.name(), Some(&new), None, Some("started")).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downgraded_holder_is_not_granted_an_exclusive_lease() {
    let server = server();
    let store = open(&server.url()).await;
    let writer = Claim::new(name("job"), LONG_TTL);
    let resumed = writer.for_member(false);
    let token = grant(&store, &writer).await;
    store.converter().unwrap().convert(&writer, token.number(), Share::Read).await.unwrap().unwrap();
    grant(&store, &reader("job")).await;
    assert!(matches!(request(&store, &resumed).await, Attempt::Held(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_reacquires_after_an_unknown_outcome() {
    let server = server();
    let proxy = Proxy::to(server.port());
    let store = open(&format!("redis://127.0.0.1:{}?response_timeout=1s", proxy.port())).await;
    let lock = Locks::builder_of(store).ttl(LONG_TTL).build().lock("job").as_holder(lock_core::Holder::fresh());
    proxy.lose_replies();
    assert!(lock.try_acquire().await.unwrap_err().may_have_taken_effect());
    proxy.forward();
    until("the tombstone", || server.cli(&["--scan", "--pattern", "*withdrawn*"]).contains("withdrawn").then_some(()));
    lock.wait(WAIT_TIMEOUT).acquire().await.unwrap().renew().await.unwrap();
}
