//! Scheduled jobs beside the released commands, and the upgrade guide's way to change their lines.

use crate::compat::program::Program;

const SCHEDULE: &str = "run --schedule 100y --time-zone UTC";

/// Runs the lines in both orders, each order on a new name, and expects one run. They end with `NAME --`.
fn assert_one_run(old: (&str, &str), new: &str) {
    let directory = tempfile::tempdir().unwrap();
    let store = format!("sqlite:{}", directory.path().join("locks.db").display());
    let lines = [(Program::released(old.0, &store), old.1), (Program::today(&store), new)];
    for (name, order) in [("a", [0, 1, 0]), ("b", [1, 0, 1])] {
        let run = |at: usize| lines[at].0.ok(&format!("{} echo ran", lines[at].1.replace("NAME", name)));
        assert_eq!(order.map(run), ["ran", "", ""], "{old:?} and {new}, in the order {order:?}");
    }
}

#[test]
#[ignore = "full tier"]
fn release_beside_today_runs_no_period_twice() {
    let old = "run -E 0 --once-per 100y NAME --";
    for new in [old, "run -E 0 --once-per 100y --time-zone Europe/Berlin NAME --", &format!("{SCHEDULE} NAME --")] {
        assert_one_run(("0.1.0c", old), new);
    }
}

#[test]
#[ignore = "full tier"]
fn release_reads_records_with_a_missed_run() {
    let directory = tempfile::tempdir().unwrap();
    let store = format!("sqlite:{}", directory.path().join("locks.db").display());
    let (old, new) = (Program::released("0.1.0c", &store), Program::today(&store));
    let held = new.hold("run --once-for earlier job");
    new.expect(75, &format!("{SCHEDULE} --try job -- true"));
    drop(held);
    old.expect(75, "run --once-for earlier job -- true");
    assert_eq!(old.ok("run --once-per 100y job -- echo ran"), "ran");
    assert_eq!(new.ok(&format!("{SCHEDULE} job -- echo ran")), "");
}

#[test]
#[ignore = "full tier"]
fn wrapped_line_excludes_both_the_old_line_and_the_new() {
    for (release, old) in [
        ("0.1.0b", "run -q --try --conflict-exit-code 0 --hold-at-least 23h NAME --"),
        ("0.1.0c", "run -E 0 --once-per 100y NAME --"),
    ] {
        let new = "run --schedule '0 3 1 1 *' NAME-scheduled --";
        assert_one_run((release, old), &format!("{new} leasehold {old}"));
    }
    let directory = tempfile::tempdir().unwrap();
    let today = Program::today(&format!("sqlite:{}", directory.path().join("locks.db").display()));
    assert_eq!(today.ok(&format!("{SCHEDULE} new -- leasehold run --once-per 100y old -- echo ran")), "ran");
    assert_eq!(today.ok(&format!("{SCHEDULE} new -- echo ran")), "");
}

#[test]
#[ignore = "full tier"]
fn release_ignores_a_pause_but_runs_nothing_twice() {
    for (release, line) in [("0.1.0c", "run -E 0 --once-per 100y"), ("0.1.1", SCHEDULE)] {
        let directory = tempfile::tempdir().unwrap();
        let store = format!("sqlite:{}", directory.path().join("locks.db").display());
        let old = Program::released(release, &store);
        let new = Program::today(&store);
        let run = |program: &Program, name: &str| program.ok(&format!("{line} {name} -- echo ran"));

        // The period has run before the pause.
        assert_eq!(run(&new, "done"), "ran");
        new.ok("jobs pause done --for 1h");
        assert_eq!([run(&old, "done"), run(&new, "done")], ["", ""], "{release}");
        new.ok("jobs resume done");
        assert_eq!([run(&old, "done"), run(&new, "done")], ["", ""], "{release}");

        // The period is still due. The release runs it, and its write drops the pause.
        new.ok("run --once-for earlier due -- true");
        new.ok("jobs pause due --for 1h");
        assert_eq!([run(&new, "due"), run(&old, "due")], ["", "ran"], "{release}");
        new.expect(1, "jobs resume due");
        assert_eq!([run(&new, "due"), run(&old, "due")], ["", ""], "{release}");
    }
}

#[test]
#[ignore = "full tier"]
fn release_reads_the_records_of_an_edit_and_of_a_repeated_run() {
    let directory = tempfile::tempdir().unwrap();
    let store = format!("sqlite:{}", directory.path().join("locks.db").display());
    let old = Program::released("0.1.1", &store);
    let new = Program::today(&store);
    assert_eq!(old.ok(&format!("{SCHEDULE} job -- echo ran")), "ran");
    assert_eq!(new.ok(&format!("{SCHEDULE} --at 2000-01-01 --again job -- printenv LEASEHOLD_ATTEMPT")), "2");

    let edit = "leasehold run --schedule 50y --repeat --catch-up job true &
        until leasehold status --json job | grep -q skipped; do sleep 0.1; done; kill $!";
    drop(new.spawn(edit));
    old.ok("jobs --check job");
    assert_eq!(old.ok(&format!("{SCHEDULE} job -- echo ran")), "");
}

#[test]
#[ignore = "full tier"]
fn declared_schedule_survives_the_writes_of_a_release() {
    for release in ["0.1.1", "0.1.2"] {
        let directory = tempfile::tempdir().unwrap();
        let store = format!("sqlite:{}", directory.path().join("locks.db").display());
        let old = Program::released(release, &store);
        let new = Program::today(&store);
        new.ok("jobs declare later --schedule 100y");
        old.ok("jobs --check later");

        new.ok("jobs declare job --schedule 1s");
        lock_testkit::until("a missed run", || (new.run("jobs --check job").code == 1).then_some(()));
        old.expect(1, "jobs --check job");
        assert_eq!(old.ok(&format!("{SCHEDULE} job -- echo ran")), "ran");
        new.expect(1, "jobs --check job");
        assert_eq!(new.ok(&format!("{SCHEDULE} job -- echo ran")), "");

        new.ok("jobs retire job --schedule 1s");
        old.ok("run --once-for a job -- true");
        new.ok("jobs --check job");
        old.ok("jobs --check job");
    }
}
