//! What the routes answer, also during an outage.

use lock_testkit::{RedisServer, free_port};
use serde_json::{Value, json};

use crate::serve::fixture::{MARKUP, QUEUED_NAME, Store, sample};

/// Removes the fields that change between two reads.
fn without_times(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_times).collect(),
        Value::Object(fields) => {
            let field = |key: &str, value: &Value| match key {
                "held_for_ms" | "remaining_ms" | "waiting_for_ms" => json!(value.is_u64()),
                _ => without_times(value),
            };
            fields.iter().map(|(key, value)| (key.clone(), field(key, value))).collect()
        }
        other => other.clone(),
    }
}

#[test]
fn json_equals_the_commands_output() {
    let store = Store::sqlite();
    store.run_job("report", "false");
    store.acquire(MARKUP);
    store.acquire(QUEUED_NAME);
    let (_waiter, server) = (store.start_waiter(), store.serve(&[]));
    let list = server.wait_for("/api/list", |list| list.json()[1]["waiters"][0]["info"] == "the waiter");
    assert_eq!(without_times(&list.json()), without_times(&store.json(&["list", "--json"])));
    assert_eq!(server.get("/api/list?prefix=queued%2F").headers["x-total-count"], "1");
    assert_eq!(server.get("/api/jobs").json(), store.json(&["jobs", "--json"]));
    let (served, printed) = (server.get("/api/doctor").json(), store.json(&["doctor", "--read-only", "--json"]));
    for field in ["store", "guarantees", "for_correctness", "shortfalls"] {
        assert_eq!(served[field], printed[field], "{field}");
    }
    assert!(served["findings"].as_array().unwrap().iter().any(|finding| finding["code"] == "round-trip"), "{served}");
}

#[test]
fn list_gives_the_queue_of_a_semaphore_once() {
    let store = Store::sqlite();
    let _commands = [(); 3].map(|()| store.start(&["run", "--slots", "2", "--ttl", "5m", QUEUED_NAME, "sleep", "600"]));
    let list = store
        .serve(&[])
        .wait_for("/api/list", |list| list.json()[1].is_object() && list.json()[0]["waiters"][0].is_object());
    assert_eq!(list.json()[1]["waiters"], json!([]));
}

#[test]
fn metrics_describe_locks_and_jobs() {
    let store = Store::sqlite();
    store.run_job("backup", "true");
    store.run_job(r#"a"} 1\"#, "false");
    store.acquire(QUEUED_NAME);
    let (_waiter, server) = (store.start_waiter(), store.serve(&[]));
    let metrics = server.wait_for("/metrics", |metrics| sample(metrics, "leasehold_store_waiters") == Some(1.0));
    for series in [
        "leasehold_store_up",
        "leasehold_store_held_locks",
        "leasehold_store_all_jobs_read",
        r#"leasehold_job_state{name="backup",state="succeeded"}"#,
        r#"leasehold_job_last_outcome{name="a\"} 1\\",outcome="failed"}"#,
    ] {
        assert_eq!(sample(&metrics, series), Some(1.0), "{series}: {}", metrics.body);
    }
    assert!(sample(&metrics, "leasehold_store_longest_hold_seconds").unwrap() > 0.0);
    assert!(sample(&metrics, r#"leasehold_job_last_duration_seconds{name="backup"}"#).is_some());
    assert!(sample(&metrics, r#"leasehold_job_last_success_timestamp_seconds{name="backup"}"#).unwrap() > 1e9);
}

#[test]
fn unhealthy_jobs_come_first_and_the_filter_ignores_case() {
    let store = Store::sqlite();
    for (name, program) in [("a-Report", "true"), ("b-report", "false"), ("other", "false")] {
        store.run_job(name, program);
    }
    let server = store.serve(&[]);
    let page = server.wait_for("/page.json?filter=REPORT", |page| page.json()["scan"].is_object()).json();
    let names: Vec<_> = page["scan"]["jobs"].as_array().unwrap().iter().map(|job| &job["name"]).collect();
    assert_eq!(names, ["b-report", "a-Report"]);
    assert_eq!(page["scan"]["unhealthy_jobs"], 2);
}

#[test]
fn leader_route_is_ready_only_for_the_leader() {
    let store = Store::sqlite();
    // The long interval shows that this route does not depend on scans.
    let server = store.serve(&["--interval", "1h"]);
    server.wait_for_status("/leader/app/m%C3%A4in", 404);
    assert_eq!(server.get("/leader/app/m%C3%A4in?is=").status, 503);
    let mut leader = store.start(&["elect", "--ttl", "5m", "--value", "pod-1:80", "app/mäin", "sleep", "600"]);
    assert_eq!(server.wait_for_status("/leader/app/m%C3%A4in", 200).body, "pod-1:80");
    for (query, status) in [("is=pod-1:80", 200), ("is=pod-1%3A80", 200), ("is=pod-1", 503), ("iss=pod-2", 400)] {
        assert_eq!(server.get(&format!("/leader/app%2Fm%C3%A4in?{query}")).status, status, "{query}");
    }
    for name in ["", "%FF", "a%0Ab"] {
        assert_eq!(server.get(&format!("/leader/{name}")).status, 400, "{name}");
    }
    leader.terminate();
    leader.wait();
    assert_eq!(server.get("/leader/app/m%C3%A4in?is=pod-1:80").status, 503);
}

#[test]
fn redis_outage_is_not_shown_as_an_empty_store() {
    let mut redis = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let store = Store::redis(&redis);
    store.acquire("deploy");
    let server = store.serve(&[]);
    server.wait_for("/metrics", |metrics| sample(metrics, "leasehold_store_longest_hold_seconds") > Some(0.0));
    redis.kill();
    server.wait_for_status("/healthz", 503);
    for path in ["/api/list", "/api/jobs", "/api/doctor", "/leader/deploy"] {
        assert_eq!(server.get(path).status, 503, "{path}");
    }
    let metrics = server.get("/metrics");
    assert_eq!(
        ["leasehold_store_up", "leasehold_store_held_locks"].map(|name| sample(&metrics, name)),
        [Some(0.0), None]
    );
    let page = server.get("/page.json").json();
    assert!(page["error"].is_string() && page["age_ms"].is_u64(), "{page}");
    assert_eq!(page["scan"]["locks"][0]["name"], "deploy");
    redis.start_again();
    assert_eq!(server.wait_for_status("/api/list", 200).json()[0]["name"], "deploy");
}

#[test]
fn server_waits_for_a_redis_that_is_down_at_startup() {
    let mut redis = RedisServer::start(&[]);
    redis.kill();
    let server = Store::redis(&redis).serve(&[]);
    let page = server.get("/page.json").json();
    assert!(page["error"].is_string() && page["scan"].is_null(), "{page}");
    redis.start_again();
    server.wait_for_status("/healthz", 200);
}

#[test]
fn server_follows_an_sqlite_file_that_is_created_again() {
    let store = Store::sqlite();
    let (viewed, only_probed) = (store.serve(&[]), store.serve(&[]));
    viewed.wait_for_status("/healthz", 200);
    only_probed.wait_for_status("/leader/deploy", 404);
    for file in ["locks.db", "locks.db-wal", "locks.db-shm"] {
        std::fs::remove_file(store.path(file)).unwrap();
    }
    viewed.wait_for("/page.json", |page| page.json()["error"].as_str().is_some_and(|error| error.contains("init")));
    store.succeed(&["init"]);
    store.acquire("deploy");
    viewed.wait_for("/api/list", |list| list.json()[0]["name"] == "deploy");
    only_probed.wait_for_status("/leader/deploy", 200);
}

#[test]
fn sigterm_ends_the_server_with_success() {
    let (sqlite, unreachable) = (Store::sqlite(), Store::at(format!("redis://127.0.0.1:{}", free_port())));
    for (store, health) in [(sqlite, 200), (unreachable, 503)] {
        let mut server = store.serve(&[]);
        server.wait_for_status("/healthz", health);
        server.process.terminate();
        assert_eq!(server.process.wait().code(), Some(0));
    }
}
