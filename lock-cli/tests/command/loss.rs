//! What happens to the command when the lease is lost, and to `leasehold` when it is killed or
//! stopped.

#[cfg(target_os = "linux")]
mod deadlines;

use rustix::process::Signal;

use crate::command::sandbox::{Running, SHORT_TTL, Sandbox, is_running, now, state, until};

/// The command and its child repeatedly append the time to `old` and `grand`. Both ignore SIGTERM.
const STUBBORN: &str = "trap '' TERM
    tick() { while :; do read t _ < /proc/uptime; echo $t >> $1; sleep 0.01; done; }
    tick grand & echo $! > grand.pid; echo $$ > old.pid; echo $LEASEHOLD_TOKEN > old.token; tick old";

/// Writes its start time and token.
const NEXT: &str = "read t _ < /proc/uptime; echo $t > new; echo $LEASEHOLD_TOKEN > new.token";

fn stubborn(sandbox: &Sandbox, args: &[&str]) -> (Running, [i32; 2]) {
    let holder = sandbox.run(args, STUBBORN);
    let pid = |name| sandbox.line(name).parse().unwrap();
    let pids = [pid("old.pid"), pid("grand.pid")];
    sandbox.line("old");
    sandbox.line("grand");
    (holder, pids)
}

/// Asserts that the command and its child had exited before the next holder started.
fn assert_no_late_write(sandbox: &Sandbox, pids: [i32; 2]) {
    let (old, grand, new) = (sandbox.last_number("old"), sandbox.last_number("grand"), sandbox.last_number("new"));
    assert!(old <= new && grand <= new, "written at {old} and {grand}, the next holder began at {new}");
    assert!(!pids.into_iter().any(is_running));
    assert!(sandbox.last_number("old.token") < sandbox.last_number("new.token"));
}

#[test]
fn killed_leasehold_stops_its_command_before_takeover() {
    let sandbox = Sandbox::new();
    let (holder, pids) = stubborn(&sandbox, &["--ttl", "3s", "demo"]);
    let waiter = sandbox.run(&["--ttl", "1h", "demo"], NEXT);
    holder.signal(Signal::KILL);
    let waiter = waiter.end();
    assert_eq!(waiter.code, Some(0), "{waiter:?}");
    assert_no_late_write(&sandbox, pids);
    drop(holder);
}

#[test]
fn paused_leasehold_stops_its_command_before_takeover() {
    let sandbox = Sandbox::new();
    let (holder, pids) = stubborn(&sandbox, &["--ttl", "3s", "demo"]);
    let waiter = sandbox.run(&["--ttl", "1h", "demo"], NEXT);
    holder.signal(Signal::STOP);
    let waiter = waiter.end();
    assert_eq!(waiter.code, Some(0), "{waiter:?}");
    assert_no_late_write(&sandbox, pids);
    assert_eq!(state(holder.pid().as_raw_nonzero().get()), Some('T'), "leasehold did not stay stopped");
    holder.signal(Signal::CONT);
    let holder = holder.end();
    assert_eq!(holder.code, Some(76), "{holder:?}");
    assert!(holder.err.contains("the lease on \"demo\" was lost"), "{holder:?}");
}

#[test]
fn store_outage_stops_the_command_before_expiry() {
    let sandbox = Sandbox::new();
    let (holder, pids) = stubborn(&sandbox, &["--ttl", "3s", "demo"]);
    let waiter = sandbox.run(&["--ttl", "1h", "demo"], NEXT);
    // Block all writes, so that renewals get no reply.
    let blocker = sandbox.block_store();
    until("the end of the command", || (!pids.into_iter().any(is_running)).then_some(()));
    let ended = now();
    drop(blocker);
    let (holder, waiter) = (holder.end(), waiter.end());
    assert_eq!(holder.code, Some(76), "{holder:?}");
    assert!(holder.err.contains("the last renewal failed: "), "{holder:?}");
    assert_eq!(holder.err.lines().count(), 1, "{holder:?}");
    assert_eq!(waiter.code, Some(0), "{waiter:?}");
    assert!(sandbox.last_number("old") <= ended);
    assert_no_late_write(&sandbox, pids);
}

#[test]
#[ignore = "needs root"]
fn full_disk_is_reported_as_the_cause_of_a_loss() {
    let full = Sandbox::new();
    let disk = full.path("disk");
    std::fs::create_dir(&disk).unwrap();
    // Mount a dedicated file system in a private namespace, so that the test does not fill the machine's disk.
    let script = "set -e; mount --make-rprivate / 2>/dev/null || :; mount -t ext4 -o loop image disk; export LEASEHOLD_STORE=sqlite:$PWD/disk/locks.db
        exec \"$0\" run --ttl 4s demo -- sh -c 'dd if=/dev/zero of=disk/full bs=64k 2>/dev/null; exec sleep 600'";
    for command in ["truncate -s 8M image", "mkfs.ext4 -q image"] {
        let made = std::process::Command::new("sh").args(["-c", command]).current_dir(full.path("")).status();
        assert!(made.unwrap().success(), "{command}");
    }
    let leasehold = full.leasehold(&[]);
    let mut command = std::process::Command::new("unshare");
    command
        .args(["-m", "--propagation", "unchanged", "sh", "-c", script])
        .arg(leasehold.get_program())
        .current_dir(full.path(""));
    let result = Running::spawn(&mut command).end();
    assert_eq!(result.code, Some(76), "{result:?}");
    assert!(
        result.err.contains("the lease on \"demo\" was lost") && result.err.contains("the disk is full"),
        "{result:?}"
    );
}

#[test]
fn command_gets_sigterm_before_sigkill() {
    let sandbox = Sandbox::new();
    let script = "trap 'echo trapped > trapped; exit 5' TERM; echo $$ > pid; while :; do sleep 0.02; done";
    let holder = sandbox.run(&["--ttl", SHORT_TTL, "demo"], script);
    sandbox.line("pid");
    holder.signal(Signal::STOP);
    assert_eq!(sandbox.line("trapped"), "trapped");
    holder.signal(Signal::CONT);
    assert_eq!(holder.end().code, Some(76));
}

#[test]
fn broken_lock_stops_its_command() {
    let sandbox = Sandbox::new();
    let (holder, pids) = stubborn(&sandbox, &["--ttl", "3s", "--grace", "200ms", "demo"]);
    let broken = sandbox.exec(&["break", "demo", "--json"]).json();
    assert_eq!(broken["used_up_token"].as_u64(), broken["token"].as_u64().map(|token| token + 1));
    let waiter = sandbox.run(&["--ttl", "1h", "demo"], NEXT);
    let holder = holder.end();
    assert_eq!(holder.code, Some(76), "{holder:?}");
    assert!(holder.err.contains("the lock was broken or has expired"), "{holder:?}");
    assert_eq!(waiter.end().code, Some(0));
    assert_no_late_write(&sandbox, pids);
    assert!(sandbox.last_number("new.token") > broken["used_up_token"].as_f64().unwrap());
}

#[test]
fn break_now_frees_the_lock_immediately() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["--ttl", "1h", "demo"], "echo > held; while :; do sleep 0.02; done");
    sandbox.line("held");
    let result = sandbox.exec(&["break", "--now", "demo"]);
    assert_eq!(result.code, Some(0), "{result:?}");
    assert!(result.out.contains("is free now") && result.out.contains("only a fence can stop"), "{result:?}");
    assert_eq!(sandbox.exec(&["run", "--try", "demo", "--", "true"]).code, Some(0));
    holder.signal(Signal::TERM);
    assert_eq!(holder.end().code, Some(76), "expected the exit code for a lost lease");
}

#[test]
fn killed_watchdog_stops_the_command_immediately() {
    let sandbox = Sandbox::new();
    // The watchdog is the parent of the command.
    let holder = sandbox.run(
        &["--ttl", "1h", "demo"],
        "echo $$ > pid; echo $PPID > watchdog; trap '' TERM; while :; do sleep 0.02; done",
    );
    let watchdog: i32 = sandbox.line("watchdog").parse().unwrap();
    let pid: i32 = sandbox.line("pid").parse().unwrap();
    rustix::process::kill_process(rustix::process::Pid::from_raw(watchdog).unwrap(), Signal::KILL).unwrap();
    let result = holder.end();
    assert_eq!(result.code, Some(76), "{result:?}");
    assert!(!is_running(pid));
    assert_eq!(sandbox.exec(&["status", "demo"]).out, "free\n");
}

#[test]
fn stopped_watchdog_is_resumed() {
    let sandbox = Sandbox::new();
    let script = "echo $PPID > watchdog; while ! test -e go; do sleep 0.02; done";
    let holder = sandbox.run(&["--ttl", "1h", "demo"], script);
    let watchdog: i32 = sandbox.line("watchdog").parse().unwrap();
    rustix::process::kill_process(rustix::process::Pid::from_raw(watchdog).unwrap(), Signal::STOP).unwrap();
    std::fs::write(sandbox.path("go"), "").unwrap();
    assert_eq!(holder.end().code, Some(0));
}

#[test]
fn leasehold_and_its_watchdog_have_different_names() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["demo"], "cat /proc/$PPID/comm");
    assert_eq!(holder.end().out, "lock-watchdog\n", "`pkill leasehold` must not match the watchdog");
}
