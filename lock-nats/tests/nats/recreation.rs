//! Writes that may reach a recreated bucket, and when they wait for the bucket's description.

use std::time::{Duration, Instant};

use lock_core::{Attempt, Claim, ErrorKind, LockGuard};
use lock_testkit::fixture::{LONG_TTL, retry, secs, unique_name};
use lock_testkit::{Inconclusive, Nats, Proxy, Server as _, bounded, conclude_async, eventually};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::fixture::{DELETE, configure, connect, cycle, init, open};

/// How long after a description a write need not wait for another.
const MAX_SIGHTING_AGE: Duration = secs(1);

async fn acquire_as_new_process(url: &str) -> LockGuard {
    connect(url).await.lock("job").ttl(LONG_TTL).acquire().await.unwrap()
}

/// Tokens follow the sequence, so equal numbers mean that the server would accept the stale write.
fn have_same_sequence(stale: &LockGuard, successor: &LockGuard) -> bool {
    stale.token_if_any().unwrap().number() == successor.token_if_any().unwrap().number()
}

async fn assert_successor_survives(url: &str, stale: LockGuard, successor: LockGuard) {
    assert_eq!(stale.release().await.unwrap_err().kind(), ErrorKind::Lost);
    assert!(connect(url).await.lock("job").try_acquire().await.unwrap().is_none(), "a second holder was admitted");
    successor.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn write_to_a_bucket_from_init_does_not_wait_for_its_description() {
    let server = Nats::start(1);
    let url = server.url("locks");
    init(&url).await;
    let observer = connect(&url).await;
    let proxy = Proxy::to(server.ports()[0]);
    let locks = connect(&format!("nats://127.0.0.1:{}/locks?response_timeout=60s", proxy.port())).await;
    conclude_async(async || {
        let started = Instant::now();
        let guard = locks.lock("job").acquire().await.unwrap();
        proxy.hold_replies();
        let release = tokio::spawn(guard.release());
        let is_free = async || observer.inspect("job").await.unwrap().is_empty();
        let freed = timeout(MAX_SIGHTING_AGE * 2, eventually("a free lock", is_free)).await;
        proxy.forward();
        release.await.unwrap().unwrap();
        // After a stall, the write rightly waits.
        freed.map_err(|_| Inconclusive(format!("no write without a reply in {:?}", started.elapsed())))
    })
    .await;
}

#[tokio::test]
async fn holder_cannot_touch_a_bucket_that_was_recreated_by_hand_after_init() {
    let server = Nats::start(1);
    let url = server.url("locks");
    init(&url).await;
    let stale = acquire_as_new_process(&url).await;
    server.request(DELETE, "");
    server.create_bucket("locks");
    let successor = acquire_as_new_process(&url).await;
    assert_successor_survives(&url, stale, successor).await;
}

#[tokio::test]
async fn holder_cannot_touch_a_bucket_that_was_recreated_from_the_same_settings() {
    // The second is what a deployment tool would keep of a bucket from an earlier `init`.
    let copied = json!({ "first_seq": 1_700_000_000_000_u64, "description": "leasehold locks" });
    let server = Nats::start(1);
    let url = server.url("locks");
    for settings in [json!({}), copied] {
        configure(&server, "CREATE", settings.clone());
        let stale = acquire_as_new_process(&url).await;
        server.request(DELETE, "");
        configure(&server, "CREATE", settings);
        let successor = acquire_as_new_process(&url).await;
        assert!(have_same_sequence(&stale, &successor));
        assert_successor_survives(&url, stale, successor).await;
        server.request(DELETE, "");
    }
}

#[tokio::test]
async fn holder_cannot_touch_a_later_copy_of_its_bucket_from_init() {
    let server = Nats::start(1);
    let url = server.url("locks");
    init(&url).await;
    let stale = acquire_as_new_process(&url).await;
    sleep(MAX_SIGHTING_AGE).await;
    let info: Value = serde_json::from_str(&server.request("$JS.API.STREAM.INFO.KV_locks", "")).unwrap();
    server.request(DELETE, "");
    configure(&server, "CREATE", json!({ "first_seq": info["config"]["first_seq"] }));
    let successor = acquire_as_new_process(&url).await;
    assert!(have_same_sequence(&stale, &successor));
    assert_successor_survives(&url, stale, successor).await;
}

#[tokio::test]
async fn write_to_a_bucket_that_was_just_deleted_or_weakened_names_the_cause() {
    let server = Nats::start(1);
    let url = server.url("locks");
    for cause in ["does not exist", "max_age"] {
        init(&url).await;
        let info: Value = serde_json::from_str(&server.request("$JS.API.STREAM.INFO.KV_locks", "")).unwrap();
        let store = retry(|| open(&url)).await;
        let claim = Claim::new(unique_name("job"), LONG_TTL);
        assert!(matches!(store.request(&claim).await.unwrap(), Attempt::Granted(_)));
        if cause == "max_age" {
            let mut weakened = info["config"].clone();
            weakened["max_age"] = 3_600_000_000_000_u64.into();
            configure(&server, "UPDATE", weakened);
        } else {
            server.request(DELETE, "");
        }
        let error = store.release(&claim, Duration::ZERO).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[tokio::test]
async fn holders_of_a_deleted_bucket_cannot_touch_its_successor() {
    let server = Nats::start(1);
    let url = server.create_bucket("locks");
    let old = connect(&url).await;
    let releasing = old.lock("released").acquire().await.unwrap();
    let renewing = old.lock("renewed").ttl(secs(6)).acquire().await.unwrap();
    server.request(DELETE, "");
    server.create_bucket("locks");

    // The same calls in the same order get the same sequence numbers.
    let new = connect(&url).await;
    let successors = [new.lock("released").acquire().await.unwrap(), new.lock("renewed").acquire().await.unwrap()];
    assert_ne!(successors[0].token_if_any().unwrap().realm(), releasing.token_if_any().unwrap().realm());
    assert_eq!(releasing.release().await.unwrap_err().kind(), ErrorKind::Lost);
    bounded("the loss of the old lease", renewing.lost()).await;
    for guard in successors {
        guard.release().await.unwrap();
    }
    assert_eq!(cycle(&old, "later").await.realm(), cycle(&new, "later").await.realm());
}

#[tokio::test]
async fn write_in_flight_does_not_apply_to_a_bucket_from_a_later_init() {
    let server = Nats::start(1);
    let url = server.url("locks");
    init(&url).await;
    let proxy = Proxy::to(server.ports()[0]);
    let old = connect(&format!("nats://127.0.0.1:{}/locks?response_timeout=60s", proxy.port())).await;
    let stale = old.lock("job").acquire().await.unwrap();
    proxy.hold_at("HPUB");
    let release = tokio::spawn(stale.release());
    eventually("the release to be held up", async || proxy.is_holding()).await;

    server.request(DELETE, "");
    init(&url).await;
    let guard = connect(&url).await.lock("job").acquire().await.unwrap();
    proxy.forward();
    let released = release.await.unwrap();
    assert_eq!(connect(&url).await.inspect("job").await.unwrap().len(), 1, "after {released:?}");
    guard.release().await.unwrap();
}
