//! The health of jobs and of the store, on the page and in the metrics.

use lock_testkit::{RedisServer, WallClock, wait_until};
use serde_json::{Value, json};

use crate::serve::fixture::{Server, Store, sample};

fn unhealthy(name: &str, state: &str) -> String {
    format!(r#"leasehold_job_unhealthy{{name="{name}",state="{state}"}}"#)
}

fn scan(server: &Server) -> Value {
    server.get("/page.json").json()["scan"].take()
}

/// The states in the first job's strip, the latest first.
fn strip(scan: &Value) -> Vec<&str> {
    let due_runs = scan["jobs"][0]["due_runs"].as_array();
    due_runs.into_iter().flatten().map(|due| due["state"].as_str().unwrap()).collect()
}

#[test]
fn failure_stands_until_a_later_run_has_succeeded() {
    let store = Store::sqlite();
    for id in ["first", "second"] {
        assert_eq!(store.output(&["run", "--once-for", id, "sync", "false"]).status.code(), Some(1));
    }
    let script = "until [ -e finish ]; do sleep 0.1; done";
    let mut third = store.start(&["run", "--ttl", "5m", "--once-for", "third", "sync", "--", "sh", "-c", script]);
    let server = store.serve(&[]);
    let metrics = server.wait_for_sample(r#"leasehold_job_last_outcome{name="sync",outcome="running"}"#, 1.0);
    assert_eq!(sample(&metrics, &unhealthy("sync", "failed")), Some(1.0));
    assert_eq!(sample(&metrics, r#"leasehold_job_problems_since_success{name="sync"}"#), Some(2.0));
    let scan = scan(&server);
    assert_eq!(scan["unhealthy_jobs"], 1);
    assert_eq!(strip(&scan), ["running", "failed", "failed"]);
    assert!(scan["jobs"][0]["problems"][0][0]["text"].as_str().unwrap().contains("second"), "{scan}");

    std::fs::write(store.path("finish"), "").unwrap();
    assert!(third.wait().success());
    server.wait_for_sample(&unhealthy("sync", "failed"), 0.0);
}

#[test]
fn planned_times_without_a_record_are_marked_as_missed() {
    let store = Store::sqlite();
    // A start that takes more than a second misses its run.
    wait_until("a failed run", || {
        let output = store.output(&["run", "--schedule", "* * * * * *", "sync", "--", "sh", "-c", "exit 3"]);
        if output.status.code() == Some(3) { Ok(()) } else { Err(output) }
    });
    let server = store.serve(&[]);
    let metrics = server.wait_for_sample(&unhealthy("sync", "missed"), 1.0);
    assert_eq!(sample(&metrics, &unhealthy("sync", "failed")), Some(1.0), "the miss resolved the failure");
    server.wait_for("/page.json", |page| strip(&page.json()["scan"]).starts_with(&["missed"; 3]));
}

#[test]
fn waiting_start_is_blocked_and_not_missed() {
    let store = Store::sqlite();
    store.acquire("sync");
    let _waiter = store.start(&["run", "--schedule", "100y", "sync", "true"]);
    let metrics = store.serve(&[]).wait_for_sample(&unhealthy("sync", "blocked"), 1.0);
    assert_eq!(sample(&metrics, &unhealthy("sync", "missed")), Some(0.0));
}

#[test]
fn failures_between_successes_are_counted() {
    let store = Store::sqlite();
    for (id, program) in ["false", "false", "true", "false", "true"].into_iter().enumerate() {
        store.output(&["run", "--once-for", &id.to_string(), "sync", program]);
    }
    let metrics = store.serve(&[]).wait_for_sample(r#"leasehold_job_problem_streaks{name="sync"}"#, 2.0);
    assert_eq!(sample(&metrics, &unhealthy("sync", "failed")), Some(0.0));
    assert!(sample(&metrics, r#"leasehold_job_last_problem_timestamp_seconds{name="sync"}"#).is_some());
}

#[test]
fn many_redis_ids_hide_no_scheduled_or_failed_job() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    store.succeed(&["run", "--once-for", "a", "customer", "true"]);
    let copy = "for n = 1, 1100 do redis.call('COPY', KEYS[1], KEYS[1] .. n) end";
    redis.cli(&["EVAL", copy, "1", "lock:\u{1f}runs:customer"]);
    store.succeed(&["jobs", "declare", "payroll", "--schedule", "100y"]);
    let server = store.serve(&[]);
    let metrics = server.wait_for_sample(r#"leasehold_job_state{name="payroll",state="new"}"#, 1.0);
    assert_eq!(sample(&metrics, "leasehold_store_all_jobs_read"), Some(0.0));
    assert_eq!(sample(&metrics, "leasehold_store_all_schedules_read"), Some(1.0));
    assert_eq!(sample(&metrics, &unhealthy("customer999", "failed")), None);

    store.output(&["run", "--once-for", "b", "customer999", "false"]);
    server.wait_for_sample(&unhealthy("customer999", "failed"), 1.0);
}

#[test]
fn no_scheduled_or_unhealthy_job_is_left_out() {
    let store = Store::sqlite();
    store.succeed(&["jobs", "declare", "tenant", "--schedule", "100y"]);
    store.output(&["run", "--once-for", "a", "upload", "false"]);
    let database = rusqlite::Connection::open(store.path("locks.db")).unwrap();
    let copy = "with recursive copies(n) as (select 100 union all select n + 1 from copies where n < 619)
        insert into runs select name || '/' || n, records from runs, copies";
    assert_eq!(database.execute(copy, []).unwrap(), 2 * 520);
    let fail = ["run", "--schedule", "100y", "tenant/619", "false"];
    assert_eq!(store.output(&fail).status.code(), Some(1));

    let metrics = store.serve(&[]).wait_for_sample(&unhealthy("tenant/619", "failed"), 1.0);
    assert_eq!(sample(&metrics, &unhealthy("upload/619", "failed")), Some(1.0));
    assert_eq!(sample(&metrics, "leasehold_store_all_jobs_read"), Some(1.0));
}

#[test]
fn pause_is_shown_and_is_healthy() {
    let store = Store::sqlite();
    store.run_job("sync", "true");
    store.succeed(&["jobs", "pause", "sync", "--for", "2h"]);
    let server = store.serve(&[]);
    let metrics = server.wait_for_sample(r#"leasehold_job_state{name="sync",state="paused"}"#, 1.0);
    let end = sample(&metrics, r#"leasehold_job_paused_until_timestamp_seconds{name="sync"}"#).unwrap();
    let now = sample(&metrics, "leasehold_store_last_scan_timestamp_seconds").unwrap();
    assert!((3600.0..=7201.0).contains(&(end - now)), "{now} to {end}");
    let scan = scan(&server);
    assert_eq!(scan["unhealthy_jobs"], 0);
    assert!(scan["jobs"][0]["paused_until"].is_string(), "{scan}");

    store.succeed(&["jobs", "resume", "sync"]);
    server.wait_for_sample(r#"leasehold_job_state{name="sync",state="succeeded"}"#, 1.0);
}

#[test]
fn expected_job_is_missing_until_it_has_run() {
    let store = Store::sqlite();
    store.run_job("other", "true");
    let server = store.serve(&["--expect-job", "sync"]);
    server.wait_for_sample(&unhealthy("sync", "missing"), 1.0);
    let scan = scan(&server);
    assert_eq!(scan["missing_jobs"], json!(["sync"]));
    assert_eq!([&scan["unhealthy_jobs"], &scan["all_jobs"]], [1, 2]);

    store.run_job("sync", "true");
    server.wait_for_sample(&unhealthy("sync", "missing"), 0.0);
}

#[test]
fn redis_record_from_the_future_is_unhealthy() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    let clock = WallClock::new();
    clock.set(86_400);
    let mut run = store.command(&["run", "--once-for", "today", "sync", "true"]);
    clock.preload_into(&mut run);
    assert!(run.status().unwrap().success());
    let server = store.serve(&[]);
    server.wait_for_sample(&unhealthy("sync", "future"), 1.0);
    assert_eq!(scan(&server)["jobs"][0]["state"], "future");
}

#[test]
fn contested_job_is_unhealthy_beside_its_failure() {
    let store = Store::sqlite();
    let clock = WallClock::new();
    let hour_now = jiff::Timestamp::now().as_second() / 3600;
    // Two daily lines, an hour apart, have each started twice.
    for hours_ago in [36, 35, 12, 11] {
        clock.set(-hours_ago * 3600);
        let schedule = format!("0 {} * * *", (hour_now - hours_ago) % 24);
        for (name, work) in [("sync", "true"), ("broken", "false")] {
            let mut run = store.command(&["run", "--schedule", &schedule, "--time-zone", "UTC", name, work]);
            clock.preload_into(&mut run);
            run.output().unwrap();
        }
    }
    let server = store.serve(&[]);
    server.wait_for_sample(&unhealthy("sync", "contested"), 1.0);
    server.wait_for_sample(&unhealthy("broken", "contested"), 1.0);
    server.wait_for_sample(&unhealthy("broken", "failed"), 1.0);
    let job = &scan(&server)["jobs"][1];
    assert!(job["state"] == "contested" && job["problems"].to_string().contains("its own name"), "{job}");
}

#[test]
fn damaged_redis_record_is_neither_missing_nor_hides_other_jobs() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    store.run_job("damaged", "true");
    store.run_job("sync", "false");
    assert_eq!(redis.cli(&["SET", "lock:\u{1f}runs:damaged", "{", "XX"]), "OK");
    let server = store.serve(&["--expect-job", "damaged"]);
    let metrics = server.wait_for_sample("leasehold_store_all_jobs_read", 0.0);
    assert_eq!(sample(&metrics, &unhealthy("sync", "failed")), Some(1.0));
    assert_eq!(sample(&metrics, &unhealthy("damaged", "missing")), None);
    assert_eq!(sample(&metrics, "leasehold_store_jobs"), None);
    assert_eq!(server.get("/api/jobs").status, 503);
    assert!(scan(&server)["read_errors"][0].as_str().unwrap().contains("damaged"));
}

#[test]
fn abandoned_lock_is_reported_until_it_is_cleared() {
    let store = Store::sqlite();
    let _live = store.start(&["run", "--ttl", "5m", "--on-abandoned", "warn", "live", "sleep", "600"]);
    let server = store.serve(&[]);
    server.wait_for_sample("leasehold_store_held_locks", 1.0);
    store.output(&["run", "--on-abandoned", "warn", "--info", "the import", "ledger", "--", "sh", "-c", "kill -9 $$"]);
    let metrics = server.wait_for_sample(r#"leasehold_lock_abandoned{name="ledger"}"#, 1.0);
    assert_eq!(sample(&metrics, "leasehold_store_abandoned_locks"), Some(1.0));
    assert_eq!(sample(&metrics, "leasehold_store_jobs"), Some(0.0));
    assert_eq!(scan(&server)["abandoned"][0]["info"], "the import");

    store.succeed(&["clear", "--abandoned", "ledger"]);
    server.wait_for_sample("leasehold_store_abandoned_locks", 0.0);
}

#[test]
fn full_redis_is_an_error_until_it_has_room() {
    let redis = RedisServer::start(&[]);
    let store = Store::redis(&redis);
    store.acquire("deploy");
    let server = store.serve(&[]);
    server.wait_for_status("/healthz", 200);
    let is_full = |body: &str| body.contains(r#"leasehold_store_finding{code="memory",severity="error""#);

    redis.cli(&["CONFIG", "SET", "maxmemory", "1"]);
    let metrics = server.wait_for("/metrics", |metrics| is_full(&metrics.body));
    assert_eq!(sample(&metrics, "leasehold_store_held_locks"), Some(1.0));
    redis.cli(&["CONFIG", "SET", "maxmemory", "0"]);
    server
        .wait_for("/metrics", |metrics| sample(metrics, "leasehold_store_up") == Some(1.0) && !is_full(&metrics.body));
}

#[test]
fn ignored_hold_is_not_the_longest() {
    let store = Store::sqlite();
    store.acquire("shard/1");
    store.acquire("stuck");
    let server = store.serve(&["--ignore-hold", "shard/*"]);
    server.wait_for_sample("leasehold_store_held_locks", 2.0);
    let scan = scan(&server);
    assert_eq!([&scan["longest_hold"]["name"], &scan["locks"][0]["name"]], ["stuck"; 2]);
}
