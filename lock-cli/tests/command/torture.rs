//! `leasehold torture`: locks under faults, and the report.

use lock_testkit::{Inconclusive, RedisServer, Release, conclude};

use crate::place::{Place, Said};

/// A run with too few leases or faults has no verdict. A run that found a violation has one.
fn verdict(command: &mut std::process::Command) -> Result<Said, Inconclusive> {
    match Said::of(command.output().unwrap()) {
        said if said.out.starts_with("inconclusive run") => Err(Inconclusive(said.out.replace('\n', " "))),
        said => Ok(said),
    }
}

/// Runs `leasehold torture`, and returns its output and the report.
fn torture(place: &Place, words: &[&str]) -> (Said, String) {
    let report = place.path("report.html");
    let report = report.to_str().unwrap();
    let words = [&["torture", "--report", report, "--ttl", "1s", "--seed", "7"], words].concat();
    let said = conclude(|| verdict(&mut place.leasehold(&words)));
    let page = std::fs::read_to_string(report).unwrap_or_default();
    (said, page)
}

#[test]
#[ignore = "full tier"]
fn sound_store_passes_and_the_report_shows_the_faults() {
    let place = Place::new();
    let history = place.path("history.jsonl");
    let words = ["--serve", "redis", "--for", "15s", "--history", history.to_str().unwrap()];
    let (said, page) = torture(&place, &words);
    assert_eq!(said.code, Some(0), "{said:?}");
    assert!(said.out.starts_with("no lock violations found\n"), "{said:?}");
    assert!(said.err.contains("leasehold torture/7/") && said.err.lines().count() == 1, "{said:?}");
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
    let place = Place::new();
    // Every run has failovers, but whether one hits a holder depends on timing.
    conclude(|| {
        let (said, page) = torture(&place, &["--serve", "redis-replica", "--for", "20s"]);
        if !said.out.starts_with("locks were held twice") {
            assert!(matches!(said.code, Some(0 | 1)), "{said:?}");
            return Err(Inconclusive("no failover caused two holders".into()));
        }
        assert!(said.code == Some(1) && said.out.contains("for efficiency locks only"), "{said:?}");
        assert!(page.contains("Notable events"));
        Ok(())
    });
}

#[test]
#[ignore = "full tier"]
fn running_store_gets_no_faults_and_is_left_clean() {
    let server = RedisServer::start(&["--appendonly", "yes"]);
    server.cli(&["SET", "other", "1"]);
    let place = Place::new();
    let (said, _) = torture(&place, &[&server.url(), "--for", "15s"]);
    assert_eq!(said.code, Some(0), "{said:?}");
    assert!(!said.out.contains("servers") && !said.out.contains("connections"), "{said:?}");
    assert_eq!(server.cli(&["GET", "other"]), "1");
    let held = Place::at(server.url()).say(&["list"]);
    assert_eq!((held.code, held.out.as_str()), (Some(0), ""), "{held:?}");
}

#[test]
fn failed_start_leaves_reports_unchanged() {
    let place = Place::new();
    std::fs::write(place.path("old.html"), "earlier").unwrap();
    let nowhere = format!("redis://127.0.0.1:{}", lock_testkit::free_port());
    for report in ["old.html", "new.html"] {
        assert_eq!(place.say(&["torture", &nowhere, "--report", report]).code, Some(69));
    }
    assert_eq!(place.read("old.html"), "earlier");
    assert!(!place.path("new.html").exists());
}

#[test]
fn invalid_target_is_rejected_in_one_line() {
    let place = Place::new();
    let nothing = place.leasehold(&["torture"]).env_remove("LEASEHOLD_STORE").output().unwrap();
    assert_eq!(nothing.status.code(), Some(64));
    assert!(String::from_utf8_lossy(&nothing.stderr).contains("--serve redis"), "{nothing:?}");
    for (words, says) in [
        (&["torture", "--serve", "redis:2"][..], "redis supports 1"),
        (&["torture", "memory:"], "memory"),
        (&["torture", "--serve", "redis", "--report", "/missing/report.html"], "/missing/report.html"),
    ] {
        let said = place.say(words);
        assert!(said.code.is_some_and(|code| code >= 64) && said.err.contains(says), "{words:?}: {said:?}");
        assert_eq!(said.err.lines().count(), 1, "{said:?}");
    }
}

macro_rules! on_current_releases {
    ($($test:ident: $release:ident as $store:literal,)+) => {
        $(
            #[test]
            #[ignore = "full tier"]
            fn $test() {
                keeps_its_locks(Release::$release, $store);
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

fn keeps_its_locks(release: Release, store: &str) {
    let place = Place::new();
    // On a busy machine a restart can take most of a run, so an inconclusive one is repeated for twice as long.
    let mut seconds = 20;
    let said = conclude(|| {
        let mut command =
            place.leasehold(&["torture", "--serve", store, "--for", &format!("{seconds}s"), "--seed", "7"]);
        seconds *= 2;
        verdict(command.env("LEASEHOLD_SERVER", release.name()))
    });
    assert!(said.code == Some(0) && said.out.starts_with("no lock violations found\n"), "{said:?}");
}
