//! Commands whose store is unavailable while they wait, or when they end.

use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, until};

/// Starts `leasehold` with a store that fails at once while it is blocked. Standard error goes to the file `log`.
fn start(sandbox: &Sandbox, log: &str, args: &[&str]) -> Running {
    let mut command = sandbox.leasehold(args);
    command.env("LEASEHOLD_STORE", sandbox.store() + "?busy_timeout=10ms");
    Running::spawn_with_stderr(&mut command, std::fs::File::create(sandbox.path(log)).unwrap().into())
}

#[test]
fn unlimited_waiters_outlast_a_long_outage() {
    let sandbox = Sandbox::initialized();
    let blocker = sandbox.block_store();
    let commands = [
        &["run", "--ttl", "2s", "a", "true"][..],
        &["run", "--ttl", "2s", "--once-for", "today", "b", "true"],
        &["run", "--ttl", "2s", "--also", "d", "c", "true"],
        &["acquire", "--ttl", "2s", "e"],
    ];
    let waiters = commands.map(|args| start(&sandbox, args[args.len() - 2], args));
    // A waiter with a limit measures the outage.
    let limited = start(&sandbox, "limited", &["run", "--wait", "5s", "f", "true"]).end();
    assert_eq!(limited.code, Some(69), "{}", sandbox.read("limited"));
    drop(blocker);
    for (args, waiter) in commands.iter().zip(waiters) {
        // On a stalled machine so short a lease can be lost, but only after it was granted.
        let code = waiter.end().code;
        assert!(matches!(code, Some(0 | 76)), "{args:?}: {code:?}");
    }
}

#[test]
fn job_keeps_its_exit_code_if_recording_fails() {
    let sandbox = Sandbox::initialized();
    let script = format!("echo > started; {UNTIL_GO}; exit 3");
    let job = start(&sandbox, "log", &["run", "--ttl", "8s", "--once-for", "today", "job", "sh", "-c", &script]);
    sandbox.line("started");
    let _blocker = sandbox.block_store();
    sandbox.go();
    let (code, log) = (job.end().code, sandbox.read("log"));
    assert_eq!(code, Some(3), "{log}");
    assert!(log.contains("could not record the outcome of \"job\" for today") && !log.contains("lost"), "{log}");
}

#[test]
fn signal_cuts_the_release_retries_short() {
    let sandbox = Sandbox::initialized();
    let script = format!("echo > started; {UNTIL_GO}");
    let job = start(&sandbox, "log", &["-v", "run", "--ttl", "1h", "--once-for", "today", "job", "sh", "-c", &script]);
    sandbox.line("started");
    let _blocker = sandbox.block_store();
    sandbox.go();
    until("the release", || sandbox.read("log").contains("phase=Releasing").then_some(()));
    job.signal(Signal::TERM);
    let (code, log) = (job.end().code, sandbox.read("log"));
    assert!(code == Some(0) && log.contains("its run may show as abandoned"), "{code:?}: {log}");
}

#[test]
fn standbys_ignore_the_wait_of_the_profile() {
    let sandbox = Sandbox::initialized();
    std::fs::write(sandbox.path("profile"), format!("[locks.a]\nurl = '{}'\nwait = '1ms'", sandbox.store())).unwrap();
    let holder = sandbox.exec(&["acquire", "--ttl", "1h", "demo"]).out;
    let begin =
        |log, args: &[&str]| start(&sandbox, log, &[&["--config", "profile"], args, &["demo", "true"]].concat());
    let standbys = [begin("elect", &["elect"]), begin("job", &["run", "--once-for", "today", "--retry"])];
    for log in ["elect", "job"] {
        assert!(sandbox.line(log).contains("waiting for \"demo\""), "{}", sandbox.read(log));
    }
    for args in [&["run"][..], &["elect", "--wait", "0s"]] {
        let result = sandbox.exec(&[&["--config", "profile"], args, &["demo", "true"]].concat());
        assert_eq!(result.code, Some(75), "{result:?}");
    }
    assert_eq!(sandbox.exec(&["release", "demo", "--holder", holder.trim()]).code, Some(0));
    assert_eq!(standbys.map(|standby| standby.end().code), [Some(0); 2]);
}
