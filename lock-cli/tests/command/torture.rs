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
    etcd_3_7_keeps_its_locks: Etcd37 as "etcd:3",
    mysql_8_4_keeps_its_locks: MySql84 as "mysql",
    mysql_9_keeps_its_locks: MySql9 as "mysql",
    postgres_18_keeps_its_locks: Postgres18 as "postgres",
    redis_8_keeps_its_locks: Redis8 as "redis",
    redis_fork_valkey_9_keeps_its_locks: Valkey9 as "redis",
    zk_3_9_keeps_its_locks: ZooKeeper39 as "zk",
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

fn keeps_its_locks(release: Option<Release>, store: &str) {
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
    assert!(result.code == Some(0) && result.out.starts_with("no lock violations found\n"), "{result:?}");
}
