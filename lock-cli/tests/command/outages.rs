//! Commands whose store is unavailable while they wait, or when they end.

use rustix::process::Signal;

use crate::place::{Place, Running, UNTIL_GO, until};

/// Starts `leasehold` with a store that fails at once while it is blocked. Standard error goes to the file `log`.
fn start(place: &Place, log: &str, args: &[&str]) -> Running {
    let mut command = place.leasehold(args);
    command.env("LEASEHOLD_STORE", place.store() + "?busy_timeout=10ms");
    Running::begin_saying(&mut command, std::fs::File::create(place.path(log)).unwrap().into())
}

#[test]
fn unlimited_waiters_outlast_a_long_outage() {
    let place = Place::used();
    let blocker = place.block_store();
    let commands = [
        &["run", "--ttl", "2s", "a", "true"][..],
        &["run", "--ttl", "2s", "--once-for", "today", "b", "true"],
        &["run", "--ttl", "2s", "--also", "d", "c", "true"],
        &["acquire", "--ttl", "2s", "e"],
    ];
    let waiters = commands.map(|args| start(&place, args[args.len() - 2], args));
    // A waiter with a limit measures the outage.
    let limited = start(&place, "limited", &["run", "--wait", "5s", "f", "true"]).end();
    assert_eq!(limited.code, Some(69), "{}", place.read("limited"));
    drop(blocker);
    for (args, waiter) in commands.iter().zip(waiters) {
        // On a stalled machine so short a lease can be lost, but only after it was granted.
        let code = waiter.end().code;
        assert!(matches!(code, Some(0 | 76)), "{args:?}: {code:?}");
    }
}

#[test]
fn job_keeps_its_exit_code_if_recording_fails() {
    let place = Place::used();
    let script = format!("echo > started; {UNTIL_GO}; exit 3");
    let job = start(&place, "log", &["run", "--ttl", "8s", "--once-for", "today", "job", "sh", "-c", &script]);
    place.line("started");
    let _blocker = place.block_store();
    place.go();
    let (code, log) = (job.end().code, place.read("log"));
    assert_eq!(code, Some(3), "{log}");
    assert!(log.contains("could not record the outcome of \"job\" for today") && !log.contains("lost"), "{log}");
}

#[test]
fn signal_cuts_the_release_retries_short() {
    let place = Place::used();
    let script = format!("echo > started; {UNTIL_GO}");
    let job = start(&place, "log", &["-v", "run", "--ttl", "1h", "--once-for", "today", "job", "sh", "-c", &script]);
    place.line("started");
    let _blocker = place.block_store();
    place.go();
    until("the release", || place.read("log").contains("phase=Releasing").then_some(()));
    job.signal(Signal::TERM);
    let (code, log) = (job.end().code, place.read("log"));
    assert!(code == Some(0) && log.contains("its run may show as abandoned"), "{code:?}: {log}");
}

#[test]
fn standbys_ignore_the_wait_of_the_profile() {
    let place = Place::used();
    std::fs::write(place.path("profile"), format!("[locks.a]\nurl = '{}'\nwait = '1ms'", place.store())).unwrap();
    let holder = place.say(&["acquire", "--ttl", "1h", "demo"]).out;
    let begin = |log, args: &[&str]| start(&place, log, &[&["--config", "profile"], args, &["demo", "true"]].concat());
    let standbys = [begin("elect", &["elect"]), begin("job", &["run", "--once-for", "today", "--retry"])];
    for log in ["elect", "job"] {
        assert!(place.line(log).contains("waiting for \"demo\""), "{}", place.read(log));
    }
    for args in [&["run"][..], &["elect", "--wait", "0s"]] {
        let said = place.say(&[&["--config", "profile"], args, &["demo", "true"]].concat());
        assert_eq!(said.code, Some(75), "{said:?}");
    }
    assert_eq!(place.say(&["release", "demo", "--holder", holder.trim()]).code, Some(0));
    assert_eq!(standbys.map(|standby| standby.end().code), [Some(0); 2]);
}
