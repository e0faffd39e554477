//! A command's descendants do not outlive the lease, even if they change their group, session or parent.

use rustix::process::{Pid, Signal, kill_process};

use crate::place::{Place, Running, runs, until};

/// Repeatedly appends the time to a file, and ignores SIGTERM and SIGHUP.
const TICK: &str =
    "trap '' TERM HUP; echo $$ > $1.pid; while :; do read t _ < /proc/uptime; echo $t >> $1; sleep 0.01; done";

/// Starts processes that escape the process group in every possible way.
const LEAVERS: &str = "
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

fn leavers(place: &Place, ttl: &str) -> Running {
    std::fs::write(place.path("tick"), TICK).unwrap();
    let holder = place.run(&["--ttl", ttl, "demo"], LEAVERS);
    for name in NAMES {
        place.line(name);
    }
    holder
}

/// Asserts that no descendant wrote after the next holder started.
fn nobody_wrote_late(place: &Place) {
    let new = place.last_number("new");
    for name in NAMES {
        let last = place.last_number(name);
        assert!(last <= new, "{name} wrote at {last}, the next holder began at {new}");
        let pid = place.line(&format!("{name}.pid")).parse().unwrap();
        assert!(!runs(pid), "{name} runs");
    }
}

fn pid_in(place: &Place, name: &str) -> Pid {
    Pid::from_raw(place.line(name).parse().unwrap()).unwrap()
}

#[test]
fn descendants_stop_when_leasehold_is_killed() {
    let place = Place::new();
    let holder = leavers(&place, "6s");
    let waiter = place.run(&["--ttl", "1h", "demo"], NEXT);
    holder.signal(Signal::KILL);
    assert_eq!(waiter.end().code, Some(0));
    nobody_wrote_late(&place);
}

#[test]
fn descendants_stop_when_the_lock_is_broken() {
    let place = Place::new();
    let holder = leavers(&place, "6s");
    let waiter = place.run(&["--ttl", "1h", "demo"], NEXT);
    assert_eq!(place.say(&["break", "demo"]).code, Some(0));
    let said = holder.end();
    assert_eq!(said.code, Some(76), "{said:?}");
    // All descendants have exited by the time `leasehold` does.
    for name in NAMES {
        assert!(!runs(place.line(&format!("{name}.pid")).parse().unwrap()), "{name} runs");
    }
    assert_eq!(waiter.end().code, Some(0));
    nobody_wrote_late(&place);
}

#[test]
fn descendants_stop_when_the_watchdog_is_killed() {
    let place = Place::new();
    let holder = leavers(&place, "1h");
    kill_process(pid_in(&place, "watchdog"), Signal::KILL).unwrap();
    let said = holder.end();
    assert_eq!(said.code, Some(76), "{said:?}");
    assert_eq!(place.run(&["--try", "demo"], NEXT).end().code, Some(0));
    nobody_wrote_late(&place);
}

#[test]
fn each_descendant_gets_one_sigterm_and_the_grace_period() {
    let place = Place::new();
    let slow = "trap 'sleep 0.3; echo told >> $0; exit' TERM; echo > $0.ready; while :; do sleep 0.01; done";
    std::fs::write(place.path("slow"), slow).unwrap();
    let script = "
        sh -c \"$(cat slow)\" group & setsid sh -c \"$(cat slow)\" session &
        \"$LEASEHOLD\" run --ttl 1h inner -- sh -c \"$(cat slow)\" inner &
        exec sh -c \"$(cat slow)\" command";
    let holder = place.run(&["--ttl", "1h", "--grace", "10m", "demo"], script);
    let names = ["group", "session", "inner", "command"];
    for name in names {
        place.line(&format!("{name}.ready"));
    }
    holder.signal(Signal::KILL);
    for name in names {
        place.line(name);
    }
    // The nested run exits normally, so it releases its lock.
    until("a free inner lock", || (place.say(&["status", "inner"]).out == "free\n").then_some(()));
    for name in names {
        assert_eq!(place.read(name), "told\n", "{name}");
    }
}

#[test]
fn nested_run_enforces_the_outer_deadline_itself() {
    let place = Place::new();
    std::fs::write(place.path("tick"), TICK).unwrap();
    let script = "echo $PPID > watchdog
        \"$LEASEHOLD\" run -q --ttl 1h inner -- sh tick inner 2> said; echo $? > status; exec sleep 600";
    let holder = place.run(&["--ttl", "3s", "demo"], script);
    place.line("inner");
    let waiter = place.run(&["--ttl", "1h", "demo"], NEXT);
    holder.signal(Signal::STOP);
    kill_process(pid_in(&place, "watchdog"), Signal::KILL).unwrap();
    assert_eq!(place.line("status"), "76");
    let said = place.read("said");
    assert!(said.contains("the lease of the enclosing `leasehold run` ended"), "{said}");
    assert_eq!(place.say(&["status", "inner"]).out, "free\n");
    assert_eq!(waiter.end().code, Some(0));
    let (last, new) = (place.last_number("inner"), place.last_number("new"));
    assert!(last <= new, "written at {last}, the next holder began at {new}");
    holder.signal(Signal::CONT);
    assert_eq!(holder.end().code, Some(76));
}

#[test]
fn nested_run_follows_outer_renewals() {
    let place = Place::new();
    let script = "\"$LEASEHOLD\" run --ttl 1h inner -- sh -c 'echo > held; while ! test -e go; do sleep 0.02; done'";
    let holder = place.run(&["--ttl", "6s", "demo"], script);
    place.line("held");
    let began = crate::place::now();
    until("more than a TTL", || (crate::place::now() > began + 6.2).then_some(()));
    std::fs::write(place.path("go"), "").unwrap();
    let said = holder.end();
    assert_eq!((said.code, said.err.as_str()), (Some(0), ""));
}

#[test]
fn detached_nested_run_outlives_the_outer_run() {
    let place = Place::new();
    let script = "setsid \"$LEASEHOLD\" run --ttl 1h inner -- sh -c 'echo > held; while ! test -e go; do sleep 0.02; done; echo > left' >/dev/null 2>&1 &
        while ! test -e held; do sleep 0.01; done";
    assert_eq!(place.run(&["--ttl", "3s", "demo"], script).end().code, Some(0));
    let ended = crate::place::now();
    until("more than a TTL", || (crate::place::now() > ended + 3.2).then_some(()));
    let held = place.say(&["status", "inner", "--json"]).json();
    assert_eq!(held["held"], true);
    std::fs::write(place.path("go"), "").unwrap();
    place.line("left");
}
