//! `leasehold torture`: locks under faults, and the report.

use lock_testkit::{Inconclusive, RedisServer, Release, conclude};

use crate::command::sandbox::{CommandOutput, Sandbox};

/// A run with too few leases or faults has no verdict. A run that found a violation has one.
fn verdict(command: &mut std::process::Command) -> Result<CommandOutput, Inconclusive> {
    match CommandOutput::of(command.output().unwrap()) {
        result if result.out.starts_with("inconclusive run") => Err(Inconclusive(result.out.replace('\n', " "))),
        result => Ok(result),
    }
}

/// Runs `leasehold torture`, and returns its output and the report.
fn torture(sandbox: &Sandbox, words: &[&str]) -> (CommandOutput, String) {
    let report = sandbox.path("report.html");
    let report = report.to_str().unwrap();
    let words = [&["torture", "--report", report, "--ttl", "1s", "--seed", "7"], words].concat();
    let result = conclude(|| verdict(&mut sandbox.leasehold(&words)));
    let page = std::fs::read_to_string(report).unwrap_or_default();
    (result, page)
}

#[test]
#[ignore = "full tier"]
fn sound_store_passes_and_the_report_shows_the_faults() {
    let sandbox = Sandbox::new();
    let history = sandbox.path("history.jsonl");
    let words = ["--serve", "redis", "--for", "15s", "--history", history.to_str().unwrap()];
    let (result, page) = torture(&sandbox, &words);
    assert_eq!(result.code, Some(0), "{result:?}");
    assert!(result.out.starts_with("no lock violations found\n"), "{result:?}");
    assert!(result.err.contains("leasehold torture/7/") && result.err.lines().count() == 1, "{result:?}");
    for shown in ["No lock violations found", "Faults: workers paused", "seed 7"] {
        assert!(page.contains(shown), "{shown}");
    }
    assert!(!page.contains("http://") || page.matches("http://").count() == 1, "the report is not self-contained");
    let lines = std::fs::read_to_string(history).unwrap();
    for kind in ["lease", "write", "fault"] {
        assert!(lines.contains(&format!("{{\"{kind}\":")), "{kind}");
    }
}

#[test]
#[ignore = "full tier"]
fn lossy_failover_is_detected() {
    let sandbox = Sandbox::new();
    // Every run has failovers, but whether one hits a holder depends on timing.
    conclude(|| {
        let (result, page) = torture(&sandbox, &["--serve", "redis-replica", "--for", "20s"]);
        if !result.out.starts_with("locks were held twice") {
            assert!(matches!(result.code, Some(0 | 1)), "{result:?}");
            return Err(Inconclusive(format!("no failover caused two holders: {:?}", result.out)));
        }
        assert!(result.code == Some(1) && result.out.contains("for efficiency locks only"), "{result:?}");
        assert!(page.contains("Notable events"));
        Ok(())
    });
}

#[test]
#[ignore = "full tier"]
fn running_store_gets_no_faults_and_is_left_clean() {
    let server = RedisServer::start(&["--appendonly", "yes"]);
    server.cli(&["SET", "other", "1"]);
    let sandbox = Sandbox::new();
    let (result, _) = torture(&sandbox, &[&server.url(), "--for", "15s"]);
    assert_eq!(result.code, Some(0), "{result:?}");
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

/// A frozen etcd leader may revoke renewed leases when it resumes. No client can prevent that, so only the fence must hold.
#[test]
#[ignore = "full tier"]
fn etcd_3_7_keeps_its_locks_unless_frozen() {
    let (result, timeline) = run_on(Some(Release::Etcd37), "etcd:3");
    if timeline.overlaps.is_empty() {
        assert_no_violation(&result, &timeline);
        return;
    }
    for (_, _, start, _, _) in &timeline.overlaps {
        assert!(timeline.follows_frozen_server(*start), "an overlap began at {start} ms: {timeline:?} {result:?}");
    }
    let fenced = result.out.lines().find_map(|line| line.strip_prefix("Updates lost with the fence"));
    assert!(fenced.is_some_and(|count| count.trim_start().starts_with("0 of")), "{result:?}");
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
fn nats_keeps_its_locks() {
    keeps_its_locks(None, "nats:3");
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

/// A part of the report's data, which explains a failure after the report is deleted. Times are in milliseconds.
#[derive(Debug)]
struct Timeline {
    /// The worker, description, start and end of each fault.
    faults: Vec<(Option<usize>, String, f64, f64)>,
    /// The name, namespace, start, end and workers of each overlap.
    overlaps: Vec<(usize, bool, f64, f64, Vec<usize>)>,
}

impl Timeline {
    fn of(report: &str) -> Timeline {
        let (_, rest) = report.split_once(r#"type="application/json">"#).expect("the report has no data");
        let (data, _) = rest.split_once("</script>").unwrap();
        let mut data: serde_json::Value = serde_json::from_str(data).unwrap();
        let faults = serde_json::from_value(data["faults"].take()).unwrap();
        let overlaps = serde_json::from_value(data["overlaps"].take()).unwrap();
        Timeline { faults, overlaps }
    }

    /// Returns true if a server was paused for most of a TTL, and resumed at most one TTL before `time`.
    fn follows_frozen_server(&self, time: f64) -> bool {
        const TTL: f64 = 2000.0;
        // The end of a pause is recorded after the server has resumed.
        const RECORDING_DELAY: f64 = 200.0;
        self.faults.iter().any(|(_, what, start, end)| {
            let is_frozen = what.starts_with("server") && what.ends_with("paused") && end - start > TTL / 2.0;
            is_frozen && (end - RECORDING_DELAY..end + TTL).contains(&time)
        })
    }
}

fn keeps_its_locks(release: Option<Release>, store: &str) {
    let (result, timeline) = run_on(release, store);
    assert_no_violation(&result, &timeline);
}

#[track_caller]
fn assert_no_violation(result: &CommandOutput, timeline: &Timeline) {
    assert!(result.code == Some(0) && result.out.starts_with("no lock violations found\n"), "{result:?} {timeline:?}");
}

fn run_on(release: Option<Release>, store: &str) -> (CommandOutput, Timeline) {
    let sandbox = Sandbox::new();
    // On a busy machine a restart can take most of a run, so an inconclusive one is repeated for twice as long.
    let mut seconds = 20;
    let result = conclude(|| {
        let mut command =
            sandbox.leasehold(&["torture", "--serve", store, "--for", &format!("{seconds}s"), "--seed", "7"]);
        seconds *= 2;
        if let Some(release) = &release {
            command.env("LEASEHOLD_SERVER", release.name());
        }
        verdict(&mut command)
    });
    assert!(sandbox.path("torture.html").exists(), "{result:?}");
    let timeline = Timeline::of(&sandbox.read("torture.html"));
    (result, timeline)
}
