//! Listing and new realms in a database that is shared with other data.

use std::time::Duration;

use lock_core::Locks;
use lock_testkit::{Proxy, RedisServer, redlock_url};

use crate::fixture::{SYNCED, calls, locks, open, open_any, server};

fn with_other_keys(count: u32) -> RedisServer {
    const STEP: u32 = 100_000;
    let server = RedisServer::start(&[&["--enable-debug-command", "local"], &SYNCED[..]].concat());
    for step in 0..count / STEP {
        assert_eq!(server.cli(&["DEBUG", "POPULATE", &STEP.to_string(), &format!("other{step}")]), "OK");
    }
    server
}

async fn lists_one_lock(url: &str, call_timeout: Duration) {
    let store = open_any(url).await.unwrap();
    let _guard = Locks::builder_of(store.clone()).build().lock("job").acquire().await.unwrap();
    let locks = Locks::builder_of(store).call_timeout(call_timeout).build();
    assert_eq!(locks.list(None, 10).await.unwrap().len(), 1, "{url}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_may_outlast_the_call_timeout() {
    let server = with_other_keys(100_000);
    let proxy = Proxy::to(server.port());
    proxy.delay(Duration::from_millis(10));
    let url = format!("redis://127.0.0.1:{}?connect_timeout=30s&response_timeout=30s", proxy.port());
    lists_one_lock(&url, Duration::from_millis(100)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn listing_works_beside_three_million_keys() {
    let servers = [3_000_000, 1_000_000, 0].map(with_other_keys);
    let timeouts = "connect_timeout=30s&response_timeout=30s";
    lists_one_lock(&format!("{}?{timeouts}&prefix=single:", servers[0].url()), Duration::from_millis(500)).await;
    lists_one_lock(&format!("{}?{timeouts}", redlock_url(&servers)), Duration::from_millis(500)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_realm_on_one_server_needs_no_scan() {
    let server = server();
    locks(&open(&server.url()).await).new_realm().await.unwrap();
    assert_eq!(calls(&server, "scan"), 0);
}
