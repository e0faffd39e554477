//! `--config` and `--profile`: the service and its operators share one file.

use std::process::Command;

use crate::command::sandbox::{CommandOutput, Sandbox};

/// Builds a command whose environment selects no store.
fn leasehold(sandbox: &Sandbox, args: &[&str]) -> Command {
    let mut command = sandbox.leasehold(args);
    for name in ["STORE", "CONFIG", "PROFILE", "LOCKS_REPORTS_URL"] {
        command.env_remove(format!("LEASEHOLD_{name}"));
    }
    command
}

fn exec(command: &mut Command) -> CommandOutput {
    CommandOutput::of(command.output().unwrap())
}

fn url_of(sandbox: &Sandbox, file: &str) -> String {
    format!("sqlite:{}", sandbox.path(file).display())
}

/// A directory with an application's configuration file that has two profiles.
fn configured() -> Sandbox {
    let sandbox = Sandbox::new();
    let reports = url_of(&sandbox, "reports.db");
    let ledger = sandbox.path("ledger.db");
    let text = format!(
        "port = 80\n[locks.reports]\nurl = '{reports}'\nttl = '7m'\n\
         [locks.ledger]\nstore = {{ scheme = 'sqlite', path = {ledger:?} }}\npurpose = 'correctness'\n"
    );
    std::fs::write(sandbox.path("service.toml"), text).unwrap();
    sandbox
}

#[test]
fn doctor_judges_the_ttl_of_the_profile() {
    let sandbox = configured();
    leasehold(&sandbox, &["--config", "service.toml", "--profile", "reports", "init"]).output().unwrap();
    let doctor = ["--config", "service.toml", "--profile", "reports", "doctor", "--json"];
    for (option, ttl) in [(&[][..], "420s"), (&["--ttl", "90s"], "90s")] {
        let report = exec(leasehold(&sandbox, &doctor).args(option)).json().to_string();
        assert!(report.contains(&format!("a TTL of {ttl}")), "{report}");
    }
}

#[cfg(feature = "redis")]
#[test]
fn command_does_not_defer_its_connection() {
    let sandbox = Sandbox::new();
    let url = format!("redis://127.0.0.1:{}", lock_testkit::free_port());
    std::fs::write(sandbox.path("down.toml"), format!("[locks.a]\nurl = '{url}'\ndefer-if-unavailable = true"))
        .unwrap();
    let result = exec(&mut leasehold(&sandbox, &["--config", "down.toml", "realm"]));
    assert_eq!(result.code, Some(69), "{result:?}");
}

#[test]
fn profile_sets_the_store_and_ttl() {
    let sandbox = configured();
    let job =
        ["--config", "service.toml", "--profile", "reports", "run", "job", "--", "sh", "-c", "$LEASEHOLD status job"];
    let result = exec(leasehold(&sandbox, &job).env("LEASEHOLD_STORE", url_of(&sandbox, "reports.db")));
    assert!(result.out.contains("held by") && result.out.contains("ends in    6m"), "{result:?}");
    assert!(sandbox.path("reports.db").exists() && !sandbox.path("ledger.db").exists());
    // The environment can also select the file and profile, and override the profile's store.
    let mut listed = leasehold(&sandbox, &["list"]);
    listed.env("LEASEHOLD_CONFIG", sandbox.path("service.toml")).env("LEASEHOLD_PROFILE", "reports");
    assert_eq!(exec(&mut listed).code, Some(0));
    let moved = exec(listed.env("LEASEHOLD_LOCKS_REPORTS_URL", url_of(&sandbox, "elsewhere.db")));
    assert!(moved.code == Some(78) && moved.err.contains("elsewhere.db"), "{moved:?}");
}

#[test]
fn single_profile_is_the_default() {
    let sandbox = configured();
    std::fs::write(sandbox.path("one.toml"), format!("[locks.a]\nurl = '{}'", url_of(&sandbox, "reports.db"))).unwrap();
    let result = exec(&mut leasehold(&sandbox, &["--config", "one.toml", "run", "job", "--", "echo", "held"]));
    assert_eq!((result.code, result.out.as_str()), (Some(0), "held\n"), "{result:?}");
    assert!(sandbox.path("reports.db").exists());
}

#[test]
fn incomplete_settings_are_named() {
    let sandbox = configured();
    for (name, value) in [("STORE", ""), ("STORE", " "), ("CONFIG", ""), ("PROFILE", ""), ("PROFILE", "reports")] {
        let name = format!("LEASEHOLD_{name}");
        for args in [&["run", "job", "--", "echo", "ran"][..], &["status", "job"], &["doctor"]] {
            let result = exec(leasehold(&sandbox, args).env(&name, value));
            assert_eq!((result.code, result.out.as_str()), (Some(78), ""), "{name}={value:?} {args:?}: {result:?}");
            assert!(result.err.contains(&name) && result.err.lines().count() == 1, "{result:?}");
        }
    }
    // With a configuration file, an empty variable counts as unset.
    std::fs::write(sandbox.path("one.toml"), format!("[locks.a]\nurl = '{}'", sandbox.store())).unwrap();
    for name in ["LEASEHOLD_STORE", "LEASEHOLD_PROFILE"] {
        let result =
            exec(leasehold(&sandbox, &["run", "job", "true"]).env(name, "").env("LEASEHOLD_CONFIG", "one.toml"));
        assert_eq!(
            (result.code, result.err.as_str(), sandbox.path("locks.db").exists()),
            (Some(0), "", true),
            "{name}"
        );
    }
    // A variable that is overridden is not read.
    let mut run = leasehold(&sandbox, &["--store", "sqlite:a.db", "run", "job", "--", "true"]);
    assert_eq!(exec(run.env("LEASEHOLD_STORE", "")).code, Some(0));
    let mut run = leasehold(&sandbox, &["run", "job", "--", "true"]);
    assert_eq!(exec(run.env("LEASEHOLD_STORE", sandbox.store()).env("LEASEHOLD_CONFIG", "")).code, Some(0));
}

#[test]
fn config_file_may_be_a_pipe() {
    let sandbox = Sandbox::initialized();
    let script = format!("echo 'locks.a.url = {:?}' | $LEASEHOLD --config /dev/stdin status job", sandbox.store());
    assert_eq!(sandbox.exec(&["run", "outer", "sh", "-c", &script]).out, "free\n");
}

#[test]
fn empty_override_is_refused() {
    let sandbox = configured();
    let job = ["--config", "service.toml", "--profile", "reports", "run", "job", "true"];
    for value in ["", " "] {
        let result = exec(leasehold(&sandbox, &job).env("LEASEHOLD_LOCKS_REPORTS_URL", value));
        assert!(result.code == Some(78) && result.err.contains("LEASEHOLD_LOCKS_REPORTS_URL is empty"), "{result:?}");
    }
    assert!(!sandbox.path("reports.db").exists());
}

#[test]
fn refused_profile_does_not_silently_drop_its_move() {
    let sandbox = Sandbox::new();
    let text = format!("[locks.reports]\nurl = '{}'\nmove-from = 'sqlite:old.db'", sandbox.store());
    std::fs::write(sandbox.path("moving.toml"), text).unwrap();
    let mut command = sandbox.leasehold(&["run", "job", "true"]);
    let result = exec(command.env("LEASEHOLD_CONFIG", "moving.toml").env("LEASEHOLD_LOCKS_REPORTS_URL", ""));
    assert!(result.code == Some(78) && result.err.contains("is empty"), "{result:?}");
}
