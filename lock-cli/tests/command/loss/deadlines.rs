//! When the watchdog stops a command, and what it stops. The tests read and write the deadline file of nested runs,
//! so that they need not race with an expiry.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::command::sandbox::{Running, Sandbox, UNTIL_GO, is_running, now, until};

const FENCE_RUN: &[&str] = &["fence", "run", "--file", "f", "--name", "a", "--token", "x.1.test", "--"];
const SHOW_DEADLINE: &str = "echo $LEASEHOLD_DEADLINE > deadline; exec sleep 600";

/// The command ends on SIGTERM. It leaves an orphan in another session that does not.
const WITH_DAEMON: &str = r#"
    (setsid sh -c 'trap "" TERM; echo $$ > daemon; exec sleep 600' >/dev/null 2>&1 &)
    echo $PPID > watchdog; exec sleep 600"#;

fn open_deadline(sandbox: &Sandbox) -> File {
    File::open(sandbox.line("deadline")).unwrap()
}

/// In seconds since the boot.
fn read_deadline(file: &File) -> f64 {
    until("a whole deadline", || {
        let mut bytes = [0; 256];
        let length = file.read_at(&mut bytes, 0).unwrap();
        parse_deadline(std::str::from_utf8(&bytes[..length]).unwrap())
    })
}

fn parse_deadline(line: &str) -> Option<f64> {
    let fields: Vec<_> = line.split_whitespace().collect();
    (fields[2] == fields[3]).then(|| fields[2].parse::<f64>().unwrap() / 1e9)
}

/// The validity ends 1% early. SIGKILL comes half a second before that, and as much earlier again in a nested run.
fn assert_within_lease(deadline: f64, confirmed_by: f64, ttl: f64) {
    let clock_resolution = 0.01;
    let latest = confirmed_by + clock_resolution + 0.99 * ttl - 1.0;
    assert!(deadline <= latest, "the deadline {deadline} is after {latest}");
}

fn set_outer_deadline(sandbox: &Sandbox, seconds: f64) {
    let nanos = (seconds * 1e9) as u64;
    std::fs::write(sandbox.path("leasehold-deadline-outer"), format!("outer 0 {nanos} {nanos}\n")).unwrap();
}

/// Neither its lease nor its grace period ends during a test.
fn run_nested(sandbox: &Sandbox) -> Running {
    let mut command = sandbox.leasehold(&["run", "--ttl", "1h", "--grace", "10m", "a", "--", "sh", "-c", WITH_DAEMON]);
    spawn_nested(sandbox, &mut command)
}

fn spawn_nested(sandbox: &Sandbox, command: &mut Command) -> Running {
    command.env("LEASEHOLD_HOLDER", "outer").env("LEASEHOLD_DEADLINE", sandbox.path("leasehold-deadline-outer"));
    Running::spawn(command)
}

/// Waits until the daemon is an orphan, and returns its process ID.
fn daemon(sandbox: &Sandbox) -> i32 {
    sandbox.line("watchdog");
    sandbox.line("daemon").parse().unwrap()
}

fn stop(holder: Running) {
    holder.signal(Signal::TERM);
    holder.end();
}

#[test]
fn deadline_precedes_the_end_of_the_oldest_lease() {
    let sandbox = Sandbox::new();
    let other = sandbox.run(&["--ttl", "1h", "b"], &format!("echo > held; {UNTIL_GO}"));
    sandbox.line("held");
    let holder = sandbox.run(&["--ttl", "1h", "--also", "b", "a"], SHOW_DEADLINE);
    until("the first grant", || (sandbox.exec(&["status", "a", "--json"]).json()["held"] == true).then_some(()));
    let granted_by = now();
    until("an older first lease", || (now() > granted_by + 0.1).then_some(()));
    sandbox.go();
    other.end();
    assert_within_lease(read_deadline(&open_deadline(&sandbox)), granted_by, 3600.0);
    stop(holder);
}

#[test]
fn renewal_moves_the_deadline_no_further_than_the_lease() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["--ttl", "18s", "--grace", "100ms", "a"], SHOW_DEADLINE);
    let file = open_deadline(&sandbox);
    let first = read_deadline(&file);
    let renewed = until("a renewal", || Some(read_deadline(&file)).filter(|deadline| *deadline > first + 3.0));
    assert_within_lease(renewed, now(), 18.0);
    stop(holder);
}

#[test]
fn break_of_any_lock_stops_the_command_ahead_of_its_deadline() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["--ttl", "18s", "--grace", "100ms", "--also", "b", "a"], SHOW_DEADLINE);
    let file = open_deadline(&sandbox);
    let planned = read_deadline(&file);
    assert_eq!(sandbox.exec(&["break", "--now", "b"]).code, Some(0));
    assert_eq!(holder.end().code, Some(76));
    let last = read_deadline(&file);
    assert!(last < planned, "the deadline went from {planned} to {last}");
}

#[test]
fn command_does_not_start_after_its_deadline() {
    let sandbox = Sandbox::new();
    set_outer_deadline(&sandbox, now());
    let result = run_nested(&sandbox).end();
    assert_eq!(result.code, Some(76), "{result:?}");
    assert!(result.err.contains("expired before the command started"), "{result:?}");
}

#[test]
fn daemon_is_killed_at_the_outer_deadline_and_before_the_release() {
    let sandbox = Sandbox::new();
    set_outer_deadline(&sandbox, now() + 3600.0);
    let holder = run_nested(&sandbox);
    let daemon = daemon(&sandbox);
    set_outer_deadline(&sandbox, now());
    assert_eq!(holder.end().code, Some(76));
    assert!(!is_running(daemon));
}

#[test]
fn grace_period_ends_at_the_deadline() {
    let sandbox = Sandbox::new();
    set_outer_deadline(&sandbox, now() + 3600.0);
    let holder = run_nested(&sandbox);
    let daemon = daemon(&sandbox);
    set_outer_deadline(&sandbox, now() + 1.0);
    holder.signal(Signal::KILL);
    until("the end of the daemon", || (!is_running(daemon)).then_some(()));
}

#[test]
fn killed_watchdog_leaves_no_daemon() {
    let sandbox = Sandbox::new();
    let holder = sandbox.run(&["--ttl", "1h", "a"], WITH_DAEMON);
    let daemon = daemon(&sandbox);
    kill_process(Pid::from_raw(sandbox.line("watchdog").parse().unwrap()).unwrap(), Signal::KILL).unwrap();
    assert_eq!(holder.end().code, Some(76));
    assert!(!is_running(daemon));
}

#[test]
#[ignore = "needs root"]
fn deadline_is_on_the_clock_that_counts_a_suspend() {
    let sandbox = Sandbox::new();
    set_outer_deadline(&sandbox, now() + 3600.0);
    // In this namespace, the machine appears to have been suspended for a day.
    let mut command = Command::new("unshare");
    command.args(["--time", "--fork", "--boottime", "86400", env!("CARGO_BIN_EXE_leasehold")]);
    command.args(FENCE_RUN).arg("true").current_dir(sandbox.path(""));
    let result = spawn_nested(&sandbox, &mut command).end();
    assert!(result.err.contains("expired before the command started"), "{result:?}");
}

#[test]
fn half_written_deadline_is_ignored() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("leasehold-deadline-outer"), "outer 0 1 2\n").unwrap();
    let result = spawn_nested(&sandbox, sandbox.leasehold(FENCE_RUN).arg("true")).end();
    assert_eq!(result.code, Some(0), "{result:?}");
}

/// Its pass ends with the process.
#[test]
fn writer_of_a_killed_fence_gets_no_grace_period() {
    let sandbox = Sandbox::new();
    let fence = Running::spawn(sandbox.leasehold(FENCE_RUN).args(["sh", "-c", WITH_DAEMON]));
    let daemon = daemon(&sandbox);
    assert!(File::open(sandbox.path("f")).unwrap().try_lock().is_err(), "the writer has no pass");
    let watchdog = std::fs::read_to_string(format!("/proc/{}/cmdline", sandbox.line("watchdog"))).unwrap();
    assert_eq!(watchdog.split('\0').nth(2), Some("0"), "the grace period in {watchdog:?}");
    fence.signal(Signal::KILL);
    until("the end of the daemon", || (!is_running(daemon)).then_some(()));
}

/// On some stores, the lease ends with the connection. A shell kills the whole process group of a job.
#[test]
fn killed_supervisor_stops_a_daemon_long_before_the_deadline() {
    let sandbox = Sandbox::new();
    let mut command =
        sandbox.leasehold(&["run", "--ttl", "1h", "--grace", "100ms", "a", "--", "sh", "-c", WITH_DAEMON]);
    let holder = Running::spawn(command.process_group(0));
    let daemon = daemon(&sandbox);
    kill_process_group(holder.pid(), Signal::KILL).unwrap();
    until("the end of the daemon", || (!is_running(daemon)).then_some(()));
}
