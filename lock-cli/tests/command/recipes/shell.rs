//! Runs the commands of `docs/guides/locks-in-the-shell.md`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO};

const GUIDE: &str = include_str!("../../../../docs/guides/locks-in-the-shell.md");

fn write_script(sandbox: &Sandbox, name: &str, lines: &str) {
    fs::write(sandbox.path(name), format!("#!/bin/sh\n{lines}\n")).unwrap();
    fs::set_permissions(sandbox.path(name), Permissions::from_mode(0o755)).unwrap();
}

/// Starts the guide's lines for a lock across steps, with these two steps.
fn start_steps(sandbox: &Sandbox, deploy: &str, verify: &str) -> Running {
    write_script(sandbox, "deploy.sh", deploy);
    write_script(sandbox, "verify.sh", verify);
    let (_, section) = GUIDE.split_once("## Hold a lock across steps").unwrap();
    let lines = section.split("```").find_map(|block| block.strip_prefix("sh\n")).unwrap();
    let script = format!("PATH=$(dirname \"$0\"):$PATH\n{lines}");
    let mut shell = Command::new("bash");
    shell.args(["-ec", &script, env!("CARGO_BIN_EXE_leasehold")]);
    Running::spawn(shell.current_dir(sandbox.path("")).env("LEASEHOLD_STORE", sandbox.store()))
}

#[test]
fn lock_across_steps_is_freed_after_a_failed_step() {
    for (deploy, verify) in [("exit 3", "touch verified"), ("true", "exit 3")] {
        let sandbox = Sandbox::new();
        let result = start_steps(&sandbox, deploy, verify).end();
        assert_ne!(result.code, Some(0), "{result:?}");
        assert!(!sandbox.path("verified").exists(), "a step ran after a failed one");
        assert_eq!(sandbox.exec(&["status", "deploy"]).out, "free\n");
    }
}

/// Bash would run an `EXIT` trap at once, and so release the lock while the step still runs.
#[test]
fn lock_across_steps_outlasts_a_cancelled_shell() {
    let sandbox = Sandbox::new();
    let step = format!("exec >/dev/null 2>&1; echo > started; {UNTIL_GO}; echo > ended");
    let shell = start_steps(&sandbox, &step, "true");
    sandbox.line("started");
    shell.signal(Signal::TERM);
    shell.end();
    let status = sandbox.exec(&["status", "deploy"]).out;
    sandbox.go();
    sandbox.line("ended");
    assert!(status.starts_with("held by"), "{status}");
}

#[test]
fn shell_guide_runs_each_script_under_its_lock() {
    let sandbox = Sandbox::new();
    for (script, lock) in [("report.sh", "report"), ("deploy.sh", "deploy"), ("verify.sh", "deploy")] {
        write_script(&sandbox, script, &format!("leasehold run --try {lock} -- true\necho $? >> tries"));
    }

    // The section before this one installs the command.
    let (_, tasks) = GUIDE.split_once("## Name a store").unwrap();
    let commands: String = tasks.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    let script = format!("set -e; HOME=$PWD; PATH=$(dirname \"$LEASEHOLD\"):$PATH\n{commands}");
    let result = sandbox.run(&["reader"], &script).end();

    assert_eq!(result.code, Some(0), "{result:?}");
    let runs = commands.matches(".sh").count();
    assert!(runs > 0);
    assert_eq!(sandbox.read("tries"), "75\n".repeat(runs), "each script must find its lock held");
    let list = sandbox.exec(&["list", "--store", "sqlite:leasehold.db"]);
    assert_eq!((list.code, list.out.as_str()), (Some(0), ""), "a lock was left held");
}
