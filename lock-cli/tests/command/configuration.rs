//! `--config` and `--profile`: the service and its operators share one file.

use std::process::Command;

use crate::place::{Place, Said};

/// Builds a command whose environment selects no store.
fn leasehold(place: &Place, args: &[&str]) -> Command {
    let mut command = place.leasehold(args);
    for name in ["STORE", "CONFIG", "PROFILE", "LOCKS_REPORTS_URL"] {
        command.env_remove(format!("LEASEHOLD_{name}"));
    }
    command
}

fn say(command: &mut Command) -> Said {
    Said::of(command.output().unwrap())
}

/// A directory with an application's configuration file that has two profiles.
fn configured() -> Place {
    let place = Place::new();
    let text = "port = 80\n[locks.reports]\nurl = 'sqlite:reports.db'\nttl = '7m'\n\
                [locks.ledger]\nstore = { scheme = 'sqlite', path = 'ledger.db' }\npurpose = 'correctness'\n";
    std::fs::write(place.path("service.toml"), text).unwrap();
    place
}

#[test]
fn profile_sets_the_store_and_ttl() {
    let place = configured();
    let job =
        ["--config", "service.toml", "--profile", "reports", "run", "job", "--", "sh", "-c", "$LEASEHOLD status job"];
    let said = say(leasehold(&place, &job).env("LEASEHOLD_STORE", "sqlite:reports.db"));
    assert!(said.out.contains("held by") && said.out.contains("ends in    6m"), "{said:?}");
    assert!(place.path("reports.db").exists() && !place.path("ledger.db").exists());
    // The environment can also select the file and profile, and override the profile's store.
    let mut listed = leasehold(&place, &["list"]);
    listed.env("LEASEHOLD_CONFIG", place.path("service.toml")).env("LEASEHOLD_PROFILE", "reports");
    assert_eq!(say(&mut listed).code, Some(0));
    let moved = say(listed.env("LEASEHOLD_LOCKS_REPORTS_URL", "sqlite:elsewhere.db"));
    assert!(moved.code == Some(78) && moved.err.contains("elsewhere.db"), "{moved:?}");
}

#[test]
fn single_profile_is_the_default() {
    let place = configured();
    std::fs::write(place.path("one.toml"), "[locks.a]\nurl = 'sqlite:reports.db'\n").unwrap();
    let said = say(&mut leasehold(&place, &["--config", "one.toml", "run", "job", "--", "echo", "held"]));
    assert_eq!((said.code, said.out.as_str()), (Some(0), "held\n"), "{said:?}");
    assert!(place.path("reports.db").exists());
}

#[test]
fn incomplete_settings_never_select_the_default_store() {
    let place = configured();
    for (name, value) in [("STORE", ""), ("STORE", " "), ("CONFIG", ""), ("PROFILE", ""), ("PROFILE", "reports")] {
        let name = format!("LEASEHOLD_{name}");
        for args in [&["run", "job", "--", "echo", "ran"][..], &["status", "job"], &["doctor"]] {
            let said = say(leasehold(&place, args).env(&name, value).env("XDG_STATE_HOME", place.path("state")));
            assert_eq!((said.code, said.out.as_str()), (Some(78), ""), "{name}={value:?} {args:?}: {said:?}");
            assert!(said.err.contains(&name) && said.err.lines().count() == 1, "{said:?}");
        }
    }
    assert!(!place.path("state").exists());
    // With a configuration file there is no fallback to the local store.
    std::fs::write(place.path("one.toml"), format!("[locks.a]\nurl = '{}'", place.store())).unwrap();
    for name in ["LEASEHOLD_STORE", "LEASEHOLD_PROFILE"] {
        let said = say(leasehold(&place, &["run", "job", "true"]).env(name, "").env("LEASEHOLD_CONFIG", "one.toml"));
        assert_eq!((said.code, said.err.as_str(), place.path("locks.db").exists()), (Some(0), "", true), "{name}");
    }
    // A variable that is overridden is not read.
    let mut run = leasehold(&place, &["--store", "sqlite:a.db", "run", "job", "--", "true"]);
    assert_eq!(say(run.env("LEASEHOLD_STORE", "")).code, Some(0));
    let mut run = leasehold(&place, &["run", "job", "--", "true"]);
    assert_eq!(say(run.env("LEASEHOLD_STORE", "sqlite:a.db").env("LEASEHOLD_CONFIG", "")).code, Some(0));
}

#[test]
fn config_file_may_be_a_pipe() {
    let place = Place::used();
    let script = format!("echo 'locks.a.url = {:?}' | $LEASEHOLD --config /dev/stdin status job", place.store());
    assert_eq!(place.say(&["run", "outer", "sh", "-c", &script]).out, "free\n");
}
