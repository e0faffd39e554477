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
