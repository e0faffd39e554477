//! Runs the commands of `docs/guides/locks-in-the-shell.md`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use crate::command::sandbox::Sandbox;

const GUIDE: &str = include_str!("../../../../docs/guides/locks-in-the-shell.md");

#[test]
fn shell_guide_runs_each_script_under_its_lock() {
    let sandbox = Sandbox::new();
    for (script, lock) in [("report.sh", "report"), ("deploy.sh", "deploy"), ("verify.sh", "deploy")] {
        let text = format!("#!/bin/sh\nleasehold run --try {lock} -- true\necho $? >> tries\n");
        fs::write(sandbox.path(script), text).unwrap();
        fs::set_permissions(sandbox.path(script), Permissions::from_mode(0o755)).unwrap();
    }

    // The sections before this one install the command and name a remote store.
    let (_, tasks) = GUIDE.split_once("## Run a command under a lock").unwrap();
    let commands: String = tasks.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    let script = format!("set -e; PATH=$(dirname \"$LEASEHOLD\"):$PATH\n{commands}");
    let result = sandbox.run(&["reader"], &script).end();

    assert_eq!(result.code, Some(0), "{result:?}");
    let runs = commands.matches(".sh").count();
    assert!(runs > 0);
    assert_eq!(sandbox.read("tries"), "75\n".repeat(runs), "each script must find its lock held");
    assert_eq!(sandbox.exec(&["list"]).out, "", "a lock was left held");
}
