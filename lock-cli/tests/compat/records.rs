//! Run records and wait queues, which 0.1.0c added; the schedules, abandonment marks and tickets of 0.1.1; the pauses
//! and queue records of 0.1.2; the schedule definitions of 0.1.3; their histories, from 0.1.4; and the definition that
//! a first `--at` stores, from 0.1.5.
//!
//! Later versions may add fields to them. So the fixtures are only read, and the released command checks what today's
//! version writes.

use std::fs;

use lock_testkit::until;
use serde_json::Value;

use crate::compat::program::{Held, Program};
use crate::compat::releases::{self, fixture_name, is_at_least};
use crate::compat::stored::Store;
use crate::compat::text::{fixture, fixture_path, pinned};

/// A schedule whose current period lasts until 2100.
const SCHEDULE: &str = "--schedule 100y --time-zone Europe/Berlin";

/// Returns a field of each entry in one of the lists of `status`.
fn shown(program: &Program, name: &str, list: &str, field: &str) -> Vec<Value> {
    let status: Value = serde_json::from_str(&program.ok(&format!("status --json {name}"))).unwrap();
    status[list].as_array().unwrap().iter().map(|entry| entry[field].clone()).collect()
}

/// Starts a waiter that runs `command`, and returns once `observer` sees it in the queue.
fn enqueue(waiter: &Program, observer: &Program, name: &str, info: &str, command: &str) -> Held {
    let waiter = waiter.spawn(&format!("exec leasehold run --ttl 10s --wait 2m --info {info} {name} -- {command}"));
    until(&format!("the waiter {info} in the queue of {name}"), || {
        shown(observer, name, "waiters", "info").iter().find(|listed| *listed == info).cloned()
    });
    waiter
}

fn records_fixture<S: Store>(release: &str) -> String {
    fixture_name(&format!("{}-records", S::NAME), release)
}

/// The releases that have a fixture of run records, newest first.
fn with_records<S: Store>() -> Vec<&'static str> {
    let has_fixture = |release: &&str| is_at_least(release, "0.1.0c") && !S::WITHOUT_RECORDS_FIXTURE.contains(release);
    releases::since(S::SINCE).into_iter().rev().filter(has_fixture).collect()
}

/// Lets the last release write its fixture.
fn record<S: Store>(store: &S, program: &Program) -> String {
    store.load("");
    store.init(program);
    program.ok("run --once-for good job -- true");
    program.expect(1, "run --once-for bad job -- false");

    let held = program.hold(&format!("run {} busy", S::TTL));
    program.ok(&format!("run {SCHEDULE} planned -- true"));
    program.expect(75, &format!("run {SCHEDULE} --try busy -- true"));
    abandon(program, "crashed");

    program.ok("run --once-for earlier paused -- true");
    program.ok("jobs pause paused --for 70y");

    program.ok("jobs declare edited --schedule 1h --time-zone Europe/Berlin");
    program.ok(&format!("jobs declare edited {SCHEDULE} --replaces 1h"));

    program.expect(1, "run --schedule 50y --time-zone Europe/Berlin inherited -- false");
    program.ok(&format!("jobs declare inherited {SCHEDULE} --replaces 50y"));

    program.ok(&format!("run {SCHEDULE} --at 2000-01-01 manual -- true"));

    let waiter = S::has_queue(releases::last()).then(|| enqueue(program, program, "busy", "fixture", "true"));
    let dump = pinned(&(store.dump() + &store.dump_queue()));
    drop((held, waiter));
    dump
}

/// Leaves an abandonment mark on `name`.
fn abandon(program: &Program, name: &str) {
    program.expect(137, &format!("run --on-abandoned warn --info dead {name} -- sh -c 'kill -KILL $$'"));
}

/// Checks that `program` reads the fixture of this release.
fn check_reader<S: Store>(store: &S, program: &Program, release: &str) {
    if !S::HAS_RUNS {
        program.expect(78, "run --once-for good job -- true");
        return;
    }
    store.load(&fixture(&records_fixture::<S>(release)));
    assert_eq!(shown(program, "job", "runs", "outcome"), ["failed", "succeeded"]);
    for skipped in ["good", "good --retry", "bad"] {
        program.expect(75, &format!("run --once-for {skipped} job -- true"));
    }
    program.ok("run --once-for bad --retry job -- true");
    assert_eq!(shown(program, "job", "runs", "attempt"), [2, 1]);
    if is_at_least(release, "0.1.1") {
        check_planned_run(program, "planned");
        assert_eq!(shown(program, "busy", "runs", "outcome"), ["missed"]);
        check_mark(program, "crashed");
    }
    if is_at_least(release, "0.1.2") {
        assert_eq!(program.ok(&format!("run {SCHEDULE} paused -- echo ran")), "");
        program.ok("jobs resume paused");
    }
    if is_at_least(release, "0.1.3") {
        assert_eq!(shown(program, "edited", "jobs", "schedule"), ["100y"]);
        assert_eq!(shown(program, "edited", "jobs", "time_zone"), ["Europe/Berlin"]);
        assert_eq!(program.ok("run --schedule 1h --time-zone Europe/Berlin edited -- echo ran"), "");
    }
    if is_at_least(release, "0.1.4") {
        // The replaced schedule's failure stands until its successor repeats the run.
        program.expect(1, "jobs --check inherited");
        assert_eq!(program.ok(&format!("run {SCHEDULE} inherited -- echo ran")), "");
        program.ok(&format!("run {SCHEDULE} --at 2000-01-01 --again inherited -- true"));
        program.ok("jobs --check inherited");
    }
    if is_at_least(release, "0.1.5") {
        check_planned_run(program, "manual");
        program.ok("jobs --check manual");
    }
}

/// Checks that `program` sees the waiter in the fixture that [`check_reader`] has loaded.
fn check_waiter<S: Store>(program: &Program, release: &str) {
    if S::can_load_waiters(release) {
        assert_eq!(shown(program, "busy", "waiters", "info"), ["fixture"], "waiters of {release}");
    }
}

/// Checks that `program` sees a run of [`SCHEDULE`], and does not repeat it.
fn check_planned_run(program: &Program, name: &str) {
    assert_eq!(shown(program, name, "runs", "schedule"), ["100y"]);
    assert_eq!(shown(program, name, "runs", "time_zone"), ["Europe/Berlin"]);
    assert_eq!(shown(program, name, "runs", "scheduled_time"), ["1999-12-31T23:00:00Z"]);
    assert_eq!(program.ok(&format!("run {SCHEDULE} {name} -- echo ran")), "");
}

/// Checks that `program` sees the mark of [`abandon`], and clears it.
fn check_mark(program: &Program, name: &str) {
    let refusal = program.expect(65, &format!("run --on-abandoned fail {name} -- true"));
    assert!(refusal.stderr.contains("(dead)"), "{refusal:?}");
    program.ok(&format!("clear --abandoned {name}"));
}

/// Today's version reads every release's fixture.
pub(crate) fn fixtures_are_read<S: Store>() {
    let store = S::start();
    for release in with_records::<S>() {
        let today = Program::today(&store.url());
        check_reader(&store, &today, release);
        if is_at_least(release, S::LISTS_WAITERS_SINCE) {
            check_waiter::<S>(&today, release);
        }
    }
}

/// The last release reads its fixture as today's version must. If that is missing, it is recorded.
pub(crate) fn fixture_is_genuine<S: Store>() {
    let store = S::start();
    let program = Program::released(&store.url());
    let recorded = releases::last();
    let path = fixture_path(&records_fixture::<S>(recorded));
    if S::HAS_RUNS && !path.exists() {
        fs::write(path, record(&store, &program)).unwrap();
    }
    check_reader(&store, &program, recorded);
    check_waiter::<S>(&program, recorded);
}

/// Checks that `second` sees a run that `first` has missed, and `first` the run that replaces it.
pub(crate) fn schedules_run_once(first: &Program, second: &Program, name: &str) {
    let held = second.hold(&format!("run {name}"));
    first.expect(75, &format!("run {SCHEDULE} --try {name} -- true"));
    drop(held);
    assert_eq!(shown(second, name, "runs", "outcome"), ["missed"]);
    assert_eq!(second.ok(&format!("run {SCHEDULE} {name} -- echo ran")), "ran");
    check_planned_run(first, name);
}

/// Checks that `second` sees and clears an abandonment mark of `first`.
pub(crate) fn marks_are_shared(first: &Program, second: &Program, name: &str) {
    abandon(first, name);
    check_mark(second, name);
    first.ok(&format!("run --on-abandoned fail {name} -- true"));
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
    for observer in [first, second] {
        assert_eq!(shown(observer, name, "waiters", "info"), ["a", "b", "c"]);
    }
    drop((held, waiters));
    assert_eq!(fs::read_to_string(log).unwrap(), "a\nb\nc\n");
}
