//! Run records and wait queues, which c64a118 added.
//!
//! Later versions may add fields to them. So the fixtures are only read, and the released command checks what today's
//! version writes.

use std::fs;

use lock_testkit::until;
use serde_json::Value;

use crate::compat::program::{Held, Program, THIRD};
use crate::compat::stored::Store;
use crate::compat::text::{fixture, fixture_path, pinned};

/// Returns a field of each entry in one of the lists of `status`.
fn shown(program: &Program, name: &str, list: &str, field: &str) -> Vec<Value> {
    let status: Value = serde_json::from_str(&program.ok(&format!("status --json {name}"))).unwrap();
    status[list].as_array().unwrap().iter().map(|entry| entry[field].clone()).collect()
}

/// Starts a waiter that runs `command`, and returns once `observer` sees it at the end of the queue.
fn enqueue(waiter: &Program, observer: &Program, name: &str, info: &str, command: &str) -> Held {
    let waiter = waiter.spawn(&format!("exec leasehold run --ttl 10s --wait 2m --info {info} {name} -- {command}"));
    until(&format!("the waiter {info} in the queue of {name}"), || {
        shown(observer, name, "waiters", "info").last().filter(|last| *last == info).cloned()
    });
    waiter
}

fn fixture_name<S: Store>() -> String {
    format!("{}-records-{THIRD}.txt", S::NAME)
}

fn record<S: Store>(program: impl Fn(&str) -> Program) -> String {
    let store = S::start();
    let program = program(&store.url());
    store.init(&program);
    program.ok("run --once-for good job -- true");
    program.expect(1, "run --once-for bad job -- false");
    let held = program.hold(&format!("run {} busy", S::TTL));
    let waiter = S::HAS_QUEUE.then(|| enqueue(&program, &program, "busy", "fixture", "true"));
    let dump = pinned(&(store.dump() + &store.dump_queue()));
    drop((held, waiter));
    dump
}

pub(crate) fn check_reader<S: Store>(program: impl Fn(&str) -> Program) {
    let store = S::start();
    let program = program(&store.url());
    if !S::HAS_RUNS {
        program.expect(78, "run --once-for good job -- true");
        return;
    }
    store.load(&fixture(&fixture_name::<S>()));
    if S::CAN_LOAD_WAITERS {
        assert_eq!(shown(&program, "busy", "waiters", "info"), ["fixture"]);
    }
    assert_eq!(shown(&program, "job", "runs", "outcome"), ["failed", "succeeded"]);
    for skipped in ["good", "good --retry", "bad"] {
        program.expect(75, &format!("run --once-for {skipped} job -- true"));
    }
    program.ok("run --once-for bad --retry job -- true");
    assert_eq!(shown(&program, "job", "runs", "attempt"), [2, 1]);
}

/// The release reads its fixture as today's version must. A missing fixture is recorded.
pub(crate) fn fixture_is_genuine<S: Store>() {
    let (released, path) = (|url: &str| Program::released(THIRD, url), fixture_path(&fixture_name::<S>()));
    if S::HAS_RUNS && !path.exists() {
        fs::write(path, record::<S>(released)).unwrap();
    }
    check_reader::<S>(released);
}

/// Checks that `second` skips the periods that `first` has run, and keeps their records.
pub(crate) fn jobs_run_once(first: &Program, second: &Program, name: &str) {
    first.ok(&format!("run --once-for good {name} -- true"));
    first.expect(1, &format!("run --once-for bad {name} -- false"));
    second.expect(75, &format!("run --once-for bad {name} -- true"));
    second.ok(&format!("run --once-for bad --retry {name} -- true"));
    assert_eq!(shown(first, name, "runs", "outcome"), ["succeeded", "succeeded"]);
    for period in ["1h", "1d", "1w --time-zone Europe/Berlin"] {
        let line = format!("run --once-per {period} {name}-{} -- printenv LEASEHOLD_PERIOD", &period[..2]);
        let (ran, again) = (first.ok(&line), second.run(&line));
        // A new period may have begun between the two, and then `first` has to skip that one.
        if again.code != 75 {
            assert!(again.code == 0 && again.stdout.trim() != ran, "{period}: {again:?} after {ran}");
            first.expect(75, &line);
        }
    }
}

/// Checks that both versions use one queue.
pub(crate) fn waiters_keep_their_order(first: &Program, second: &Program, name: &str) {
    let log = tempfile::NamedTempFile::new().unwrap();
    let held = second.hold(&format!("run {name}"));
    let waiters = [(first, second, "a"), (second, first, "b"), (first, second, "c")].map(|(waiter, observer, info)| {
        enqueue(waiter, observer, name, info, &format!("sh -c 'echo {info} >>{}'", log.path().display()))
    });
    drop((held, waiters));
    assert_eq!(fs::read_to_string(log).unwrap(), "a\nb\nc\n");
}
