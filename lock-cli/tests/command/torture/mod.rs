//! `leasehold torture`: locks under faults, and the report.

mod run;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use lock_testkit::{Inconclusive, RedisServer, Release, Server as _, conclude};
use serde_json::{Value, json};

use self::run::{HISTORY, REPORT, Run};
use crate::command::sandbox::Sandbox;

#[test]
#[ignore = "full tier"]
fn sound_store_passes_and_the_report_shows_the_faults() {
    let run = Run::with_verdict(None, &["--serve", "redis", "--ttl", "1s"], 15);
    run.assert_no_violation();
    let result = &run.result;
    assert!(result.err.contains("leasehold torture/7/") && result.err.lines().count() == 1, "{result:?}");
    let page = run.read(REPORT);
    for shown in ["No lock violations found", "Faults: workers paused", "seed 7"] {
        assert!(page.contains(shown), "{shown}");
    }
    assert!(!page.contains("http://") || page.matches("http://").count() == 1, "the report is not self-contained");
    let lines = run.read(HISTORY);
    for kind in ["lease", "write", "fault"] {
        assert!(lines.contains(&format!("{{\"{kind}\":")), "{kind}");
    }
}

#[test]
#[ignore = "full tier"]
fn lossy_failover_is_detected() {
    conclude(|| {
        let run = Run::once(None, &["--serve", "redis-replica", "--ttl", "1s"], 20);
        let result = &run.result;
        let checked = run.porcupine(HISTORY);
        // The promoted replica repeats tokens, unless the first worker to reach it has seen the latest one and raises
        // the counter. Only the independent checker can confirm that this happened after every failover.
        if result.code == Some(0) && checked.code == Some(0) {
            return Err(Inconclusive(format!("no failover repeated a token: {:?}", result.out)));
        }
        assert!(result.code == Some(1) && result.out.contains("for efficiency locks only"), "{result:?}");
        assert!(checked.code == Some(1) && checked.out.starts_with("rejected"), "{checked:?}");

        // An overlap also needs a holder that outlasts the promotion, which is slow on a busy machine.
        if !result.out.starts_with("locks were held twice") {
            return Err(Inconclusive(format!("no failover caused two holders: {:?}", result.out)));
        }
        assert!(run.read(REPORT).contains("Notable events"));
        Ok(())
    });
}

#[test]
#[ignore = "full tier"]
fn porcupine_rejects_a_planted_overlap_and_a_falling_token() {
    let run = Run::with_verdict(None, &["--serve", "sqlite", "--ttl", "1s"], 5);
    run.assert_no_violation();
    let history = run.read(HISTORY);
    let mut locks: Vec<Value> = history.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    locks.retain(|line| line["lease"]["lease"]["name"] == "leasehold torture/7/a");
    locks.retain(|line| line["lease"]["lease"]["lease"]["share"] == "lock");
    locks.sort_by_key(|line| line["lease"]["lease"]["lease"]["token"].as_u64());

    let never = json!({"secs": u32::MAX, "nanos": 0});
    for (name, line, field, value) in
        [("overlap.jsonl", locks.first(), "believed_until", never), ("token.jsonl", locks.last(), "token", json!(1))]
    {
        // The appended line replaces the earlier ones of its lease.
        let mut line = line.expect("the run granted no lock").clone();
        line["lease"]["lease"]["lease"][field] = value;
        std::fs::write(run.path(name), format!("{history}{line}\n")).unwrap();
        let checked = run.porcupine(name);
        assert_eq!(checked.code, Some(1), "{name}: {checked:?}");
        assert!(checked.out.ends_with("explains the locks of \"leasehold torture/7/a\"\n"), "{name}: {checked:?}");
    }
}

#[test]
#[ignore = "full tier"]
fn failed_test_keeps_its_evidence() {
    let run = Run::once(None, &["--serve", "redis-replica"], 5);
    let directory = run.path("");
    let failing_test = move || {
        let _run = run;
        panic!("a planted failure");
    };
    assert!(catch_unwind(AssertUnwindSafe(failing_test)).is_err());
    for (name, text) in
        [(HISTORY, "lease"), (REPORT, "seed 7"), ("server-1.log", "Ready to"), ("server-2.log", "REPLICAOF")]
    {
        let file = directory.join(name);
        assert!(std::fs::read_to_string(&file).is_ok_and(|kept| kept.contains(text)), "{file:?} lacks {text:?}");
    }
    std::fs::remove_dir_all(directory).unwrap();
}

#[test]
#[ignore = "full tier"]
fn running_store_gets_no_faults_and_is_left_clean() {
    let server = RedisServer::start(&["--appendonly", "yes"]);
    server.cli(&["SET", "other", "1"]);
    let run = Run::with_verdict(None, &[&server.url(), "--ttl", "1s"], 15);
    std::fs::copy(&server.logs()[0], run.path("server-1.log")).unwrap();
    run.assert_no_violation();
    let result = &run.result;
    assert!(!result.out.contains("servers") && !result.out.contains("connections"), "{result:?}");
    assert_eq!(server.cli(&["GET", "other"]), "1");
    let held = Sandbox::at(server.url()).exec(&["list"]);
    assert_eq!((held.code, held.out.as_str()), (Some(0), ""), "{held:?}");
}

#[test]
fn failed_start_leaves_reports_unchanged() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("old.html"), "earlier").unwrap();
    let nowhere = format!("redis://127.0.0.1:{}", lock_testkit::free_port());
    for report in ["old.html", "new.html"] {
        assert_eq!(sandbox.exec(&["torture", &nowhere, "--report", report]).code, Some(69));
    }
    assert_eq!(sandbox.read("old.html"), "earlier");
    assert!(!sandbox.path("new.html").exists());
}

#[test]
fn invalid_target_is_rejected_in_one_line() {
    let sandbox = Sandbox::new();
    let nothing = sandbox.leasehold(&["torture"]).env_remove("LEASEHOLD_STORE").output().unwrap();
    assert_eq!(nothing.status.code(), Some(64));
    assert!(String::from_utf8_lossy(&nothing.stderr).contains("--serve redis"), "{nothing:?}");
    for (words, expected) in [
        (&["torture", "--serve", "redis:2"][..], "redis supports 1"),
        (&["torture", "memory:"], "memory"),
        (&["torture", "--serve", "redis", "--report", "/missing/report.html"], "/missing/report.html"),
        (&["torture", "--serve", "redis", "--server-logs", "/dev/null/logs"], "/dev/null/logs"),
        (&["torture", "--server-logs", "logs"], "--serve"),
    ] {
        let result = sandbox.exec(words);
        assert!(result.code.is_some_and(|code| code >= 64) && result.err.contains(expected), "{words:?}: {result:?}");
        assert_eq!(result.err.lines().count(), 1, "{result:?}");
    }
}

macro_rules! on_current_releases {
    ($($test:ident: $release:ident as $store:literal,)+) => {
        $(
            #[test]
            #[ignore = "full tier"]
            fn $test() {
                keeps_its_locks(Some(Release::$release), $store);
            }
        )+
    };
}

on_current_releases! {
    mysql_8_4_keeps_its_locks: MySql84 as "mysql",
    mysql_9_keeps_its_locks: MySql9 as "mysql",
    postgres_18_keeps_its_locks: Postgres18 as "postgres",
    redis_8_keeps_its_locks: Redis8 as "redis",
    redis_fork_valkey_9_keeps_its_locks: Valkey9 as "redis",
    zk_3_9_keeps_its_locks: ZooKeeper39 as "zk",
}

#[test]
#[ignore = "full tier"]
fn etcd_3_7_keeps_its_locks_when_its_leader_is_frozen() {
    conclude(|| {
        // This run has time for six freezes.
        let run = Run::with_verdict(Some(Release::Etcd37), &["--serve", "etcd:3", "--fault-interval", "100ms"], 125);
        run.assert_no_violation();
        // A resumed leader revokes nothing if it hears of its successor first. Otherwise it fails to revoke the
        // unused leases, which are more than 16.
        let logs = [1, 2, 3].map(|number| run.read(&format!("server-{number}.log"))).concat();
        let failed = logs.matches("failed to revoke lease").count();
        if failed <= 16 {
            return Err(Inconclusive(format!("the frozen leaders tried only {failed} revocations")));
        }
        Ok(())
    });
}

#[test]
#[ignore = "full tier"]
fn azure_keeps_its_locks() {
    keeps_its_locks(None, "azure");
}

#[test]
#[ignore = "full tier"]
fn consul_keeps_its_locks() {
    keeps_its_locks(None, "consul");
}

#[test]
#[ignore = "full tier"]
fn kubernetes_keeps_its_locks() {
    keeps_its_locks(None, "kubernetes");
}

#[test]
#[ignore = "full tier"]
fn mongodb_keeps_its_locks() {
    keeps_its_locks(None, "mongodb");
}

#[test]
#[ignore = "full tier"]
fn mongodb_replica_set_keeps_its_locks_and_counts_no_faults_of_connections() {
    // An election takes at least 10 s, during which nobody gets a lease.
    let run = keeps_its_locks_when_its_leader_is_paused("mongodb:3", 40, "Transition to primary complete");
    let result = &run.result;
    assert!(result.out.contains("Faults: servers") && !result.out.contains("Faults: connections"), "{result:?}");
}

#[test]
#[ignore = "full tier"]
fn nats_keeps_its_locks() {
    keeps_its_locks_when_its_leader_is_paused("nats:3", 20, "new stream leader for '$G > KV_locks'");
}

#[test]
#[ignore = "full tier"]
fn redlock_keeps_its_locks() {
    keeps_its_locks(None, "redlock");
}

#[test]
#[ignore = "full tier"]
fn s3_keeps_its_locks() {
    keeps_its_locks(None, "s3");
}

#[test]
#[ignore = "full tier"]
fn sqlite_keeps_its_locks() {
    keeps_its_locks(None, "sqlite");
}

fn keeps_its_locks(release: Option<Release>, store: &str) {
    keeps_its_locks_for(release, store, 20);
}

fn keeps_its_locks_for(release: Option<Release>, store: &str, seconds: u32) -> Run {
    let run = Run::with_verdict(release, &["--serve", store], seconds);
    run.assert_no_violation();
    if store != "sqlite" {
        let log = run.read("server-1.log");
        assert!(!log.contains("SLF4J"), "the server has no logger: {log}");
        assert!(run.read(REPORT).contains("Server version"), "the report lacks the server's version");
    }
    run
}

/// The store has three servers. Each logs `elected` when it becomes the leader.
fn keeps_its_locks_when_its_leader_is_paused(store: &str, seconds: u32, elected: &str) -> Run {
    conclude(|| {
        let run = keeps_its_locks_for(None, store, seconds);
        // That is 2.5 TTLs. A slow restart can delay the pause until the end of the run, which cuts it short.
        let pause = longest_server_pause(&run);
        if pause < Duration::from_secs(5) {
            return Err(Inconclusive(format!("no server was paused for more than {pause:?}")));
        }
        let logs = [1, 2, 3].map(|number| run.read(&format!("server-{number}.log")));
        let leaders = logs.iter().filter(|log| log.contains(elected)).count();
        assert!(leaders > 1, "only {leaders} of the servers led, despite a pause of {pause:?}");
        Ok(run)
    })
}

fn longest_server_pause(run: &Run) -> Duration {
    let mut longest_pause = Duration::ZERO;
    for line in run.read(HISTORY).lines() {
        let event: Value = serde_json::from_str(line).unwrap();
        let fault = &event["fault"];
        if fault["kind"] == "paused" && fault["target"]["server"].is_number() {
            let from: Duration = serde_json::from_value(fault["from"].clone()).unwrap();
            let until: Duration = serde_json::from_value(fault["until"].clone()).unwrap();
            longest_pause = longest_pause.max(until - from);
        }
    }
    longest_pause
}
