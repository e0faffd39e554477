//! The last release's command beside today's, on one store.

use crate::compat::program::Program;
use crate::compat::records;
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

/// Checks that the last release and today's version share every kind of lease and record.
pub(crate) fn with_last_release<S: Store>() {
    let store = S::start();
    let (old, today) = (Program::released(&store.url()), Program::today(&store.url()));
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
        if S::QUEUE_SINCE.is_some() {
            records::waiters_keep_their_order(holder, other, &format!("queue-{name}"));
        }
    }
}
