//! The first example of `docs/guides/fencing.md`, as printed, with a holder that is paused at each of its steps.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use lock_testkit::wait_until;

use crate::command::sandbox::{Running, Sandbox};

const GUIDE: &str = include_str!("../../../docs/guides/fencing.md");

/// The example's programs. Each reports its steps, and waits at the one that `$PAUSE` names.
const PROGRAMS: [(&str, &str); 4] = [
    ("step", r#"touch "$WHO.$1"; while test "$PAUSE" = "$1" && ! test -e "$WHO.go"; do sleep 0.02; done"#),
    // The long TTL keeps a holder from noticing that its lock was broken.
    (
        "leasehold",
        r#"if test "$1" = run; then shift; exec "$LEASEHOLD" run --ttl 1h "$@"; fi; step start; exec "$LEASEHOLD" "$@""#,
    ),
    ("prepare", r#"cat ledger; step prepare; echo "$WHO""#),
    ("mv", r#"step inside; command -p mv "$@"; step written"#),
];

fn start(sandbox: &Sandbox, who: &str, pause: &str) -> Running {
    let example = GUIDE.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let example = example.replace("sqlite:locks.db", &sandbox.store());
    let path = format!("{}:{}", sandbox.path("").display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {example}")]).current_dir(sandbox.path("")).env_clear();
    shell.envs([("PATH", &*path), ("WHO", who), ("PAUSE", pause)]);
    Running::spawn(shell.env("LEASEHOLD", assert_cmd::cargo::cargo_bin!("leasehold")))
}

#[test]
fn first_example_admits_no_stale_write_and_loses_no_update() {
    // Where the old holder is paused, how far the new one gets meanwhile, and the resulting ledger.
    for (old_pause, new_pause, expected) in [
        ("start", "prepare", "new\n"),
        ("prepare", "prepare", "new\n"),
        ("prepare", "written", "new\n"),
        ("inside", "start", "old\nnew\n"),
        ("written", "start", "old\nnew\n"),
    ] {
        // `--correctness` refuses a temporary directory that is in memory.
        let disk = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let sandbox = Sandbox::at(format!("sqlite:{}/locks.db", disk.path().display()));
        let create = |file: &str| fs::write(sandbox.path(file), "").unwrap();
        for (name, script) in PROGRAMS {
            fs::write(sandbox.path(name), format!("#!/bin/sh\n{script}\n")).unwrap();
            fs::set_permissions(sandbox.path(name), PermissionsExt::from_mode(0o755)).unwrap();
        }
        create("ledger");
        assert_eq!(sandbox.exec(&["run", "--correctness", "setup", "true"]).code, Some(0));

        let old = start(&sandbox, "old", old_pause);
        wait_until("the old holder's pause", || sandbox.path(&format!("old.{old_pause}")).exists());
        assert_eq!(sandbox.exec(&["break", "ledger", "--now"]).code, Some(0));
        let new = start(&sandbox, "new", new_pause);
        wait_until("the new holder's progress", || sandbox.path(&format!("new.{new_pause}")).exists());
        // Only a new holder that has read the ledger stays paused while the old one tries to write.
        if new_pause != "prepare" {
            create("new.go");
        }
        create("old.go");
        old.end();
        create("new.go");
        let new = new.end();
        assert_eq!(new.code, Some(0), "{new:?}");
        assert_eq!(sandbox.read("ledger"), expected, "paused at {old_pause} and {new_pause}");
    }
}
