//! Processes of the last release and of today's version share a busy name, as during a rolling upgrade.

use std::{fs, thread};

use crate::compat::program::Program;
use crate::compat::stored::Store;

const GRANTS: usize = 36;

/// The processes of one version.
#[derive(Clone, Copy, Debug)]
struct Group {
    processes: usize,
    options: &'static str,
}

#[derive(Debug)]
struct Fleet {
    old: Group,
    new: Group,
    /// The most holders at a time. A process without options must be alone.
    limit: usize,
}

fn fleets<S: Store>() -> Vec<Fleet> {
    let locks = |processes| Group { processes, options: "" };
    // Without a queue, grants are random, and a single process could miss its share by chance.
    if S::QUEUE_SINCE.is_none() {
        return vec![Fleet { old: locks(2), new: locks(2), limit: 1 }];
    }
    let mut fleets =
        vec![Fleet { old: locks(3), new: locks(1), limit: 1 }, Fleet { old: locks(1), new: locks(3), limit: 1 }];
    if S::HAS_PERMITS {
        let permits = Group { processes: 3, options: "--slots 2" };
        fleets.push(Fleet { old: permits, new: permits, limit: 2 });
    }
    if S::HAS_READERS {
        fleets.push(Fleet { old: Group { processes: 3, options: "--read" }, new: locks(1), limit: 3 });
    }
    fleets
}

/// Checks exclusion, and that each version gets at least a third of its equal share of the grants.
pub(crate) fn versions_share<S: Store>() {
    let store = S::start();
    let today = Program::today(&store.url());
    let old = Program::released(&store.url());
    store.init(&old);
    // A new store may not grant at once.
    old.token("first");
    for (number, fleet) in fleets::<S>().iter().enumerate() {
        let log = run(fleet, &old, &today, &format!("busy-{number}"));
        check(fleet, &log, S::NAME);
    }
}

/// Returns a log with the line `+old` or `+new` for each start of a command, and `-old` or `-new` for each end.
fn run(fleet: &Fleet, old: &Program, today: &Program, name: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read_log = || fs::read_to_string(&file).unwrap();
    let repeat = |program: &Program, version: &str, options: &str| {
        let work = format!("exec >>{}; echo +{version}; sleep 0.2; echo -{version}", file.path().display());
        while read_log().matches('+').count() < GRANTS {
            program.ok(&format!("run --ttl 1m --wait 2m {options} {name} -- sh -c '{work}'"));
        }
    };
    thread::scope(|scope| {
        for (program, version, group) in [(old, "old", fleet.old), (today, "new", fleet.new)] {
            for _ in 0..group.processes {
                scope.spawn(move || repeat(program, version, group.options));
            }
        }
    });
    read_log()
}

fn check(fleet: &Fleet, log: &str, context: &str) {
    let mut holders = 0;
    let mut exclusive_holders = 0;
    for line in log.lines() {
        let group = if line.ends_with("old") { fleet.old } else { fleet.new };
        let exclusive = usize::from(group.options.is_empty());
        if line.starts_with('+') {
            holders += 1;
            exclusive_holders += exclusive;
        } else {
            holders -= 1;
            exclusive_holders -= exclusive;
        }
        let limit = if exclusive_holders > 0 { 1 } else { fleet.limit };
        assert!(holders <= limit, "{context}: {holders} holders in {fleet:?}\n{log}");
    }

    // Later grants do not count, because even a starved waiter is served when the others stop.
    let grants: Vec<_> = log.lines().filter_map(|line| line.strip_prefix('+')).take(GRANTS).collect();
    for (version, group) in [("old", fleet.old), ("new", fleet.new)] {
        let count = grants.iter().filter(|grant| **grant == version).count();
        let equal_share = GRANTS * group.processes / (fleet.old.processes + fleet.new.processes);
        println!("{context}: {version} {group:?} got {count} grants, of an equal share of {equal_share}");
        assert!(3 * count >= equal_share, "{context}: the {version} version starves in {fleet:?}: {grants:?}");
    }
}
