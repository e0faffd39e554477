//! Runs the Python recipe of `docs/guides/recipes.md`.

use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, until};

const GUIDE: &str = include_str!("../../../../docs/guides/recipes.md");

/// Holds the lock until the file `go` exists or the child exits. SIGUSR1 raises an exception.
const PROGRAM: &str = r#"
import pathlib, signal, sys, time
signal.signal(signal.SIGUSR1, lambda *_: sys.exit(3))
with lock("ledger") as (sequencer, child):
    pathlib.Path("held").write_text(sequencer + "\n")
    while child.poll() is None and not pathlib.Path("go").exists():
        time.sleep(0.02)
"#;

fn start(sandbox: &Sandbox) -> Running {
    let (_, rest) = GUIDE.split_once("```python\n").unwrap();
    let (recipe, _) = rest.split_once("```").unwrap();
    let directory = assert_cmd::cargo::cargo_bin!("leasehold").parent().unwrap();
    let mut python = Command::new("python3");
    python.arg("-c").arg(format!("{recipe}{PROGRAM}"));
    python.env("PATH", format!("{}:{}", directory.display(), std::env::var("PATH").unwrap()));
    python.env("LEASEHOLD_STORE", sandbox.store());
    Running::spawn(python.current_dir(sandbox.path(".")).stdin(Stdio::null()))
}

fn try_lock(sandbox: &Sandbox) -> Option<i32> {
    sandbox.exec(&["run", "--try", "ledger", "--", "true"]).code
}

#[test]
#[ignore = "full tier"]
fn block_holds_the_lock_and_gets_a_sequencer() {
    let sandbox = Sandbox::durable();
    let python = start(&sandbox);
    let sequencer = sandbox.line("held");
    assert_eq!(try_lock(&sandbox), Some(75));
    let fenced = sandbox.exec(&["fence", "run", "--file", "fence", "--sequencer", &sequencer, "--", "true"]);
    assert_eq!(fenced.code, Some(0), "{fenced:?}");
    sandbox.go();
    let ended = python.end();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(try_lock(&sandbox), Some(0));
}

#[test]
#[ignore = "full tier"]
fn block_holds_the_lock_on_a_store_without_sequencers() {
    let directory = tempfile::tempdir().unwrap();
    let sandbox = Sandbox::at(format!("sqlite:{}/locks.db?durable=false", directory.path().display()));
    let python = start(&sandbox);
    assert_eq!(sandbox.line("held"), "");
    assert_eq!(try_lock(&sandbox), Some(75));
    sandbox.go();
    let ended = python.end();
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[test]
#[ignore = "full tier"]
fn exception_or_death_releases_the_lock() {
    for (signal, code) in [(Signal::USR1, Some(3)), (Signal::KILL, None)] {
        let sandbox = Sandbox::new();
        let python = start(&sandbox);
        sandbox.line("held");
        python.signal(signal);
        // This also waits for the child, which shares Python's standard error.
        let ended = python.end();
        assert_eq!(ended.code, code, "{ended:?}");
        assert_eq!(try_lock(&sandbox), Some(0), "{signal:?}");
    }
}

#[test]
#[ignore = "full tier"]
fn exception_ends_the_wait() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.exec(&["acquire", "ledger", "--ttl", "1h"]).code, Some(0));
    let python = start(&sandbox);
    let waiter = || sandbox.exec(&["status", "--json", "ledger"]).json()["waiters"].get(0).cloned();
    until("a waiter", waiter);
    python.signal(Signal::USR1);
    assert_eq!(python.end().code, Some(3));
    assert_eq!(waiter(), None);
    assert!(!sandbox.path("held").exists());
}

#[test]
#[ignore = "full tier"]
fn failure_to_acquire_raises_before_the_block() {
    let sandbox = Sandbox::at("memory:".to_owned());
    let ended = start(&sandbox).end();
    assert!(ended.err.contains("subprocess.CalledProcessError"), "{ended:?}");
    assert!(!sandbox.path("held").exists());
}

#[test]
#[ignore = "full tier"]
fn lost_lease_raises() {
    let sandbox = Sandbox::new();
    let python = start(&sandbox);
    sandbox.line("held");
    assert_eq!(sandbox.exec(&["break", "--now", "ledger"]).code, Some(0));
    let ended = python.end();
    assert!(ended.err.contains("exit status 76"), "{ended:?}");
}
