//! The load that viewers put on a large store, as the store counts it.

use std::time::Instant;

use lock_testkit::RedisServer;

use crate::serve::fixture::{QUEUED_NAME, Server, Store, hold_many, sample};

const VIEWERS: usize = 20;

fn calls(redis: &RedisServer, command: &str) -> u64 {
    let (stats, prefix) = (redis.cli(&["INFO", "commandstats"]), format!("cmdstat_{command}:calls="));
    stats.lines().find_map(|line| line.strip_prefix(&prefix)?.split(',').next()?.parse().ok()).unwrap_or(0)
}

/// Lets all viewers poll the page at once, until it has counted this many scans.
fn view(server: &Server, scans: u64) {
    std::thread::scope(|scope| {
        for _ in 0..VIEWERS {
            scope.spawn(|| {
                let page = server.wait_for("/page.json", |page| page.json()["scans"].as_u64() >= Some(scans)).json();
                assert_eq!(page["scan"]["held"], 10_000, "{}", page["error"]);
                assert_eq!(page["scan"]["locks"].as_array().unwrap().len(), 200);
            });
        }
    });
}

#[test]
#[ignore = "full tier"]
fn viewers_of_10_000_redis_locks_share_each_scan() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    hold_many(&redis, &store);
    let counts = || ["scan", "evalsha"].map(|command| calls(&redis, command));

    redis.cli(&["CONFIG", "RESETSTAT"]);
    let server = store.serve(&["--interval", "1h"]);
    server.wait_for_status("/leader/none", 404);
    assert_eq!(calls(&redis, "scan"), 0, "the store was scanned without a viewer");
    server.wait_for_status("/healthz", 200);
    let one_scan = counts();
    view(&server, 1);
    let (list, metrics) = (server.get("/api/list"), server.get("/metrics"));
    assert_eq!(counts(), one_scan, "viewers caused calls");
    // At most 700 queues, a call per batch of locks, and the diagnosis.
    assert!(one_scan[0] > 0 && one_scan[1] < 800, "{one_scan:?}");
    assert!(sample(&metrics, "leasehold_store_unread_queues").unwrap() >= 9_300.0);
    assert!(metrics.body.lines().count() < 200, "{}", metrics.body);
    assert_eq!((list.json().as_array().unwrap().len(), list.headers["x-total-count"].as_str()), (1_000, "10000"));
    drop(server);

    redis.cli(&["CONFIG", "RESETSTAT"]);
    let (started, server) = (Instant::now(), store.serve(&["--interval", "2s"]));
    view(&server, 2);
    let (scan_calls, intervals) = (calls(&redis, "scan"), started.elapsed().as_secs() / 2 + 1);
    assert!(
        scan_calls <= intervals * one_scan[0],
        "{scan_calls} calls in {intervals} intervals; {one_scan:?} per scan"
    );

    // This queue is beyond the limit until somebody searches for it.
    let _waiter = store.start_waiter();
    let page = server.wait_for("/page.json?filter=queued", |page| page.json()["scan"]["locks"][0]["all_waiters"] == 1);
    assert_eq!(page.json()["scan"]["locks"][0]["name"], QUEUED_NAME);
}

#[test]
#[ignore = "full tier"]
fn contended_one_of_10_000_redis_locks_comes_first_without_a_filter() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    hold_many(&redis, &store);
    let _waiter = store.start_waiter();
    let server = store.serve(&[]);
    let page = server.wait_for("/page.json", |page| page.json()["scan"]["waiters"] == 1).json();
    assert_eq!(page["scan"]["locks"][0]["name"], QUEUED_NAME);
}

#[test]
fn scan_walks_the_redis_database_once() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    store.run_job("sync", "true");
    store.acquire("deploy");
    redis.cli(&["CONFIG", "RESETSTAT"]);
    let server = store.serve(&["--interval", "1h"]);
    server.wait_for_status("/healthz", 200);
    // A database this small takes one call.
    assert_eq!(calls(&redis, "scan"), 1);
}
