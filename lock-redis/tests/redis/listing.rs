//! What an operator sees and can do in a database that is shared with other data.

use std::time::Duration;

use lock_core::{BreakMode, Claim, LockStore as _, Locks, Severity, Space};
use lock_testkit::{Proxy, RedisServer, redlock_url};

use crate::fixture::{LONG_TTL, SYNCED, calls, grant, locks, name, open, open_any, reader, server};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whole_listing_scans_once() {
    let servers = [(); 3].map(|()| RedisServer::start(&SYNCED));
    for url in [format!("{}?prefix=single:", servers[0].url()), redlock_url(&servers)] {
        let locks = Locks::builder_of(open_any(&url).await.unwrap()).build();
        let prefix = if url.contains("single") { "single:" } else { "lock:" };
        for server in &servers {
            server.cli(&["EVAL", "for n = 1, 1200 do redis.call('SET', ARGV[1] .. n, 'other') end", "0", prefix]);
        }
        // One step of a scan covers all these keys.
        let before = calls(&servers[0], "scan");
        assert_eq!(locks.list_all().await.unwrap().locks.len(), 1200, "{url}");
        assert_eq!(calls(&servers[0], "scan") - before, 1, "{url}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn age_of_a_holder_is_known_and_survives_a_new_value() {
    let server = server();
    let locks = locks(&open(&server.url()).await);
    let _lock = locks.lock("lock").acquire().await.unwrap();
    let _permit = locks.semaphore("permit", 2).acquire().await.unwrap();
    let leader = locks.election("leader").campaign("first").await.unwrap();
    let backdate = r#"local old = string.gsub(redis.call('GET', KEYS[1]), '"since":%d+', '"since":1000')
        return redis.call('SET', KEYS[1], old, 'KEEPTTL')"#;
    assert_eq!(server.cli(&["EVAL", backdate, "1", "lock:leader"]), "OK");
    leader.proclaim("second").await.unwrap();
    let day = Duration::from_secs(86_400);
    for (space, name) in [(Space::Locks, "lock"), (Space::Permits, "permit")] {
        assert!(locks.inspect_in(space, name).await.unwrap()[0].held_for.unwrap() < day, "{name}");
    }
    let by = locks.inspect("leader").await.unwrap().remove(0);
    assert!(by.held_for.unwrap() > day && by.value.as_deref() == Some(b"second"), "{by:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_server_is_reported_and_its_locks_can_be_broken() {
    let server = RedisServer::start(&["--user", "monitor", "on", ">secret", "~*", "+@read", "+info"]);
    let store = open(&server.url()).await;
    let mut held = Vec::new();
    for how in [BreakMode::Now, BreakMode::Revoke] {
        let exclusive = Claim::new(name(&format!("lock {how:?}")), LONG_TTL);
        for claim in [exclusive, reader(&format!("read {how:?}"))] {
            grant(&store, &claim).await;
            held.push((claim, how));
        }
    }
    assert_eq!(server.cli(&["CONFIG", "SET", "maxmemory", "1"]), "OK");
    let monitor = locks(&open(&server.url().replace("://", "://monitor:secret@")).await);
    let findings = monitor.diagnose().await.unwrap();
    assert!(findings.iter().any(|it| it.code == "memory" && it.severity == Severity::Error), "{findings:?}");
    let operator = open(&server.url()).await;
    for (claim, how) in held {
        let seen = monitor.inspect(claim.name()).await.unwrap().remove(0);
        assert!(operator.break_lock(claim.name(), &seen, how).await.unwrap().is_some());
        let left: Vec<_> = monitor.inspect(claim.name()).await.unwrap().iter().map(|by| by.vacant).collect();
        assert_eq!(left, if how == BreakMode::Now { vec![] } else { vec![true] }, "{}", claim.name());
    }
}
