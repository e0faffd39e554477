//! Compatible servers, and servers that do not suit their URL.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, LockStore};
use lock_redis::RedisStore;
use lock_testkit::{Proxy, RedisServer, WAIT_TIMEOUT, free_port, until};
use tokio::time::timeout;

use crate::fixture::{
    LONG_TTL, calls, grant, is_held, locks, name, open, proxy_url, refusal, request, try_open, warnings,
};

/// Makes `store` wait for a lock and then use it. Returns the inbox id of its queue entry.
async fn wait_once(server: &RedisServer, store: &Arc<RedisStore>) -> String {
    let other = locks(&open(&server.url()).await);
    let first = other.lock("report").acquire().await.unwrap();
    let lock = locks(store).lock("report").wait(WAIT_TIMEOUT);
    let waiter = tokio::spawn(async move { lock.acquire().await.unwrap().release().await.unwrap() });
    let inbox_id = until("a queue entry", || {
        let entry = server.cli(&["ZRANGE", "lock:\u{1f}queue:report", "-1", "-1"]);
        entry.split('.').nth(2).map(str::to_owned)
    });
    first.release().await.unwrap();
    waiter.await.unwrap();
    inbox_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn waiter_on_kvrocks_polls_and_gets_no_held_lock() {
    let server = RedisServer::kvrocks();
    let store = open(&server.url()).await;
    grant(&store, &Claim::new(name("ledger"), LONG_TTL)).await;
    assert_eq!(wait_once(&server, &store).await, "");
    assert!(is_held(&store, "ledger").await);
    assert_eq!(calls(&server, "subscribe"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn store_stops_subscribing_when_its_address_moves_to_kvrocks() {
    let redis = RedisServer::start(&[]);
    let kvrocks = RedisServer::kvrocks();
    let proxy = Proxy::to(redis.port());
    let store = open(&proxy_url(&proxy)).await;
    grant(&store, &Claim::new(name("job"), LONG_TTL)).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    let Attempt::Held(held) = request(&store, &claim).await else { panic!("the lock should be held") };
    proxy.retarget(kvrocks.port());
    // The wait itself opens the new connection, after it has decided to subscribe.
    let reconnecting = async {
        while calls(&kvrocks, "hello") == 0 {
            drop(store.wait(&claim, &held).await);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(WAIT_TIMEOUT, reconnecting).await.unwrap();
    wait_once(&kvrocks, &store).await;
    assert_eq!(calls(&kvrocks, "subscribe"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn kvrocks_has_shares_but_no_guarantees() {
    let server = RedisServer::kvrocks();
    let store = open(&format!("{}?durable=true&failover=none", server.url())).await;
    crate::shares::use_shares(&store, "job").await;
    let text = locks(&store).for_correctness().unwrap_err().to_string();
    assert!(text.contains("efficiency") && !text.contains("grant"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_without_info_still_notifies() {
    let server = RedisServer::start(&[]);
    server.cli(&["ACL", "SETUSER", "default", "-info"]);
    assert_ne!(wait_once(&server, &open(&server.url()).await).await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn privilege_is_advised_only_if_it_was_denied() {
    let without = ["INFO", "CONFIG", "PUBLISH"].map(|command| ["--rename-command", command, ""]);
    let server = RedisServer::start(without.as_flattened());
    let text = format!("{:?}", warnings(&*open(&server.url()).await).await);
    assert!(text.contains("rejected PUBLISH") && !text.contains("grant") && !text.contains("may not run"), "{text}");

    let server = RedisServer::start(&[]);
    server.cli(&["ACL", "SETUSER", "default", "-info", "-config", "resetchannels"]);
    let text = format!("{:?}", warnings(&*open(&server.url()).await).await);
    for advice in ["grant +info", "grant +config|get", "grant +publish"] {
        assert!(text.contains(advice), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_command_is_reported_as_rejected() {
    for command in ["HELLO", "EVALSHA"] {
        let server = RedisServer::start(&["--rename-command", command, ""]);
        let error = try_open(&server.url()).await.unwrap_err();
        assert!(error.to_string().contains("rejected a command that leasehold needs"), "{error}");
        assert!(!error.is_retryable() && format!("{error:?}").contains("unknown command"), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prefix_that_is_advised_for_hidden_shards_works() {
    // Without `INFO`, a node that has all slots looks like a proxy in front of a cluster.
    let port = free_port().to_string();
    let server =
        RedisServer::start(&["--cluster-enabled", "yes", "--cluster-port", &port, "--rename-command", "INFO", ""]);
    server.cli(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    until("a working cluster", || server.cli(&["CLUSTER", "INFO"]).contains("cluster_state:ok").then_some(()));
    let store = open(&format!("{}?prefix=app:", server.url())).await;
    let text = refusal(&store, &Claim::new(name("job"), LONG_TTL)).await.to_string();
    let (_, after_scheme) = text.split_once("use redis-cluster://").expect(&text);
    assert!(after_scheme.contains("prefix={app}: "), "{text}");
    crate::shares::use_shares(&open(&format!("{}?prefix={{app}}:", server.url())).await, "job").await;
}
