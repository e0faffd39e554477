//! A command's descendants do not outlive the lease, even if they change their group, session or parent.

use rustix::process::{Pid, Signal, kill_process};

use crate::command::sandbox::{Running, SHORT_TTL, Sandbox, is_running, until};

/// Repeatedly appends the time to a file, and ignores SIGTERM and SIGHUP.
const TICK: &str =
    "trap '' TERM HUP; echo $$ > $1.pid; while :; do read t _ < /proc/uptime; echo $t >> $1; sleep 0.01; done";

/// Starts processes that escape the process group in every possible way.
const ESCAPING_PROCESSES: &str = "
    timeout 600 sh tick timeout &
    setsid sh tick setsid &
    nohup sh tick nohup >/dev/null 2>&1 &
    (setsid sh -c '(setsid sh tick daemon) & exit 0' &)
    bash -c 'set -m; sh tick job & wait' &
    \"$LEASEHOLD\" run -q --ttl 1h inner -- sh tick inner &
    \"$LEASEHOLD\" run -q --ttl 1h inner2 -- sh -c 'setsid timeout 600 sh tick innermost' &
    echo $PPID > watchdog
    sh tick own";
const NAMES: [&str; 8] = ["timeout", "setsid", "nohup", "daemon", "job", "inner", "innermost", "own"];

/// Writes its start time.
const NEXT: &str = "read t _ < /proc/uptime; echo $t > new";

fn start_escaping_processes(sandbox: &Sandbox, ttl: &str) -> Running {
    std::fs::write(sandbox.path("tick"), TICK).unwrap();
    let holder = sandbox.run(&["--ttl", ttl, "demo"], ESCAPING_PROCESSES);
    for name in NAMES {
        sandbox.line(name);
    }
    holder
}

/// Asserts that no descendant wrote after the next holder started.
fn assert_no_late_write(sandbox: &Sandbox) {
    let new = sandbox.last_number("new");
    for name in NAMES {
        let last = sandbox.last_number(name);
        assert!(last <= new, "{name} wrote at {last}, the next holder began at {new}");
        let pid = sandbox.line(&format!("{name}.pid")).parse().unwrap();
        assert!(!is_running(pid), "{name} runs");
    }
}

fn pid_in(sandbox: &Sandbox, name: &str) -> Pid {
    Pid::from_raw(sandbox.line(name).parse().unwrap()).unwrap()
}

#[test]
fn descendants_stop_when_leasehold_is_killed() {
    let sandbox = Sandbox::new();
    let holder = start_escaping_processes(&sandbox, "6s");
    let waiter = sandbox.run(&["--ttl", "1h", "demo"], NEXT);
    holder.signal(Signal::KILL);
    assert_eq!(waiter.end().code, Some(0));
    assert_no_late_write(&sandbox);
}

#[test]
fn descendants_stop_when_the_lock_is_broken() {
    let sandbox = Sandbox::new();
    let holder = start_escaping_processes(&sandbox, "6s");
    let waiter = sandbox.run(&["--ttl", "1h", "demo"], NEXT);
    assert_eq!(sandbox.exec(&["break", "demo"]).code, Some(0));
    let result = holder.end();
    assert_eq!(result.code, Some(76), "{result:?}");
    // All descendants have exited by the time `leasehold` does.
    for name in NAMES {
        assert!(!is_running(sandbox.line(&format!("{name}.pid")).parse().unwrap()), "{name} runs");
    }
    assert_eq!(waiter.end().code, Some(0));
    assert_no_late_write(&sandbox);
}

#[test]
fn descendants_stop_when_the_watchdog_is_killed() {
    let sandbox = Sandbox::new();
    let holder = start_escaping_processes(&sandbox, "1h");
    kill_process(pid_in(&sandbox, "watchdog"), Signal::KILL).unwrap();
    let result = holder.end();
    assert_eq!(result.code, Some(76), "{result:?}");
    assert_eq!(sandbox.run(&["--try", "demo"], NEXT).end().code, Some(0));
    assert_no_late_write(&sandbox);
}

#[test]
fn each_descendant_gets_one_sigterm_and_the_grace_period() {
    let sandbox = Sandbox::new();
    let slow = "trap 'sleep 0.3; echo trapped >> $0; exit' TERM; echo > $0.ready; while :; do sleep 0.01; done";
    std::fs::write(sandbox.path("slow"), slow).unwrap();
    let script = "
        sh -c \"$(cat slow)\" group & setsid sh -c \"$(cat slow)\" session &
        \"$LEASEHOLD\" run --ttl 1h inner -- sh -c \"$(cat slow)\" inner &
        exec sh -c \"$(cat slow)\" command";
    let holder = sandbox.run(&["--ttl", "1h", "--grace", "10m", "demo"], script);
    let names = ["group", "session", "inner", "command"];
    for name in names {
        sandbox.line(&format!("{name}.ready"));
    }
    holder.signal(Signal::KILL);
    for name in names {
        sandbox.line(name);
    }
    // The nested run exits normally, so it releases its lock.
    until("a free inner lock", || (sandbox.exec(&["status", "inner"]).out == "free\n").then_some(()));
    for name in names {
        assert_eq!(sandbox.read(name), "trapped\n", "{name}");
    }
}

#[test]
fn nested_run_enforces_the_outer_deadline_itself() {
    let sandbox = Sandbox::new();
    std::fs::write(sandbox.path("tick"), TICK).unwrap();
    let script = "echo $PPID > watchdog
        \"$LEASEHOLD\" run -q --ttl 1h inner -- sh tick inner 2> log; echo $? > status; exec sleep 600";
    let holder = sandbox.run(&["--ttl", SHORT_TTL, "demo"], script);
    sandbox.line("inner");
    let waiter = sandbox.run(&["--ttl", "1h", "demo"], NEXT);
    holder.signal(Signal::STOP);
    kill_process(pid_in(&sandbox, "watchdog"), Signal::KILL).unwrap();
    assert_eq!(sandbox.line("status"), "76");
    let log = sandbox.read("log");
    assert!(log.contains("the lease of the enclosing `leasehold run` ended"), "{log}");
    assert_eq!(sandbox.exec(&["status", "inner"]).out, "free\n");
    assert_eq!(waiter.end().code, Some(0));
    let (last, new) = (sandbox.last_number("inner"), sandbox.last_number("new"));
    assert!(last <= new, "written at {last}, the next holder began at {new}");
    holder.signal(Signal::CONT);
    assert_eq!(holder.end().code, Some(76));
}

#[test]
fn nested_runs_follow_outer_renewals_at_any_depth() {
    let sandbox = Sandbox::new();
    let runs = (0..8).map(|depth| format!("\"$LEASEHOLD\" run --ttl 1h inner{depth} --")).collect::<Vec<_>>().join(" ");
    let script = format!("{runs} sh -c 'echo > held; while ! test -e go; do sleep 0.02; done'");
    let holder = sandbox.run(&["--ttl", "6s", "demo"], &script);
    sandbox.line("held");
    let began = crate::command::sandbox::now();
    until("more than a TTL", || (crate::command::sandbox::now() > began + 6.2).then_some(()));
    std::fs::write(sandbox.path("go"), "").unwrap();
    let result = holder.end();
    assert_eq!((result.code, result.err.as_str()), (Some(0), ""));
}

#[test]
fn detached_nested_run_outlives_the_outer_run() {
    let sandbox = Sandbox::new();
    let script = "setsid \"$LEASEHOLD\" run --ttl 1h inner -- sh -c 'echo > held; while ! test -e go; do sleep 0.02; done; echo > left' >/dev/null 2>&1 &
        while ! test -e held; do sleep 0.01; done";
    assert_eq!(sandbox.run(&["--ttl", SHORT_TTL, "demo"], script).end().code, Some(0));
    let ended = crate::command::sandbox::now();
    let ttl = leasehold::internal::parse_duration(SHORT_TTL).unwrap().as_secs_f64();
    until("more than a TTL", || (crate::command::sandbox::now() > ended + ttl + 0.2).then_some(()));
    let held = sandbox.exec(&["status", "inner", "--json"]).json();
    assert_eq!(held["held"], true);
    std::fs::write(sandbox.path("go"), "").unwrap();
    sandbox.line("left");
}
