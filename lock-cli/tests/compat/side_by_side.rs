//! A released command beside today's, on one store.

use crate::compat::program::Program;
use crate::compat::records;
use crate::compat::releases::{self, is_at_least};
use crate::compat::stored::Store;

/// Checks, in both directions, that a holder with the first options excludes one with the second.
pub(crate) fn exclude_each_other(old: &Program, today: &Program, cases: &[(&str, &str)]) {
    for (holder, other) in [(old, today), (today, old)] {
        for (holds, tries) in cases {
            let held = holder.hold(&format!("run --wait 60s {holds} name"));
            other.expect(75, &format!("run --try {tries} name -- true"));
            drop(held);
            other.ok(&format!("run --wait 60s {tries} name -- true"));
        }
    }
    let tokens = [old, today, old, today].map(|program| program.token("name"));
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

/// Runs the oldest supported release and the last one beside today's version.
pub(crate) fn with_releases<S: Store>() {
    for release in releases::live(S::SINCE) {
        with_release::<S>(release);
    }
}

fn with_release<S: Store>(release: &str) {
    let store = S::start();
    let (old, today) = (Program::released(release, &store.url()), Program::today(&store.url()));
    store.init(&old);
    let mut cases = vec![("", "")];
    if S::HAS_READERS {
        cases.extend([("--read", ""), ("--read", "--write"), ("--write", "--read"), ("", "--read")]);
    }
    if S::HAS_PERMITS {
        cases.extend([("--slots 1", "--slots 2"), ("--slots 2", "--slots 1")]);
    }
    exclude_each_other(&old, &today, &cases);
    assert_eq!(old.ok("realm"), today.ok("realm"));
    for (holder, other, name) in [(&old, &today, "old"), (&today, &old, "new")] {
        holder.ok(&format!("run --hold-at-least 1m job-{name} -- true"));
        other.expect(75, &format!("run --try job-{name} -- true"));
        let described = holder.hold(&format!("run --info from-{name} described-{name}"));
        let status = other.ok(&format!("status described-{name}"));
        assert!(status.contains(&format!("from-{name}")), "{status}");
        drop(described);
        if S::HAS_ELECTIONS {
            let _leader = holder.hold(&format!("elect --value {name} leader-{name}"));
            assert_eq!(other.ok(&format!("leader leader-{name}")), name);
        }
        if S::HAS_RUNS {
            records::schedules_run_once(holder, other, &format!("planned-{name}"));
            records::marks_are_shared(holder, other, &format!("marked-{name}"));
            records::jobs_run_once(holder, other, &format!("once-{name}"));
        }
        if S::has_queue(release) && is_at_least(release, S::LISTS_WAITERS_SINCE) {
            records::waiters_keep_their_order(holder, other, &format!("queue-{name}"));
        } else if S::has_queue(release) {
            records::waiters_of_both_queues_are_served(holder, other, &format!("queue-{name}"));
        }
    }
}

/// Returns the first release and today's version, on a store that the first release has used and
/// that today's version has only looked at.
pub(crate) fn after_first_release(store: &impl Store) -> (Program, Program) {
    let (old, today) = (Program::released("0.1.0a", &store.url()), Program::today(&store.url()));
    store.init(&old);
    let (token, realm) = (old.token("name"), old.ok("realm"));
    for look in ["status name", "list", "leader name", "wait name", "realm", "doctor"] {
        today.run(look);
    }
    assert!(old.token("name") > token);
    assert_eq!(old.ok("realm"), realm);
    (old, today)
}

/// Checks that readers, writers and lingering names of today's version keep the first release out.
pub(crate) fn new_kinds_exclude(old: &Program, today: &Program) {
    for kind in ["--read", "--write"] {
        let _held = today.hold(&format!("run --wait 60s {kind} name"));
        old.expect(75, "run --try name -- true");
    }
    today.ok("run --hold-at-least 1m job -- true");
    old.expect(75, "run --try job -- true");
}

/// The upgrade of a store whose realm changes: every fence must adopt the new one.
pub(crate) fn fences_adopt_the_new_realm(old: &Program, today: &Program) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("fence").display().to_string();
    let write = format!("run --wait 60s name -- leasehold fence run --file {file} -- true");
    old.ok(&write);
    today.expect(77, &write);
    today.ok(&format!("fence adopt --file {file} \"$(leasehold realm)\""));
    today.ok(&write);
    old.expect(77, &write);
}
