//! Scheduled jobs beside the last release, and the guide's way to change their lines.

use crate::compat::program::Program;

const SCHEDULE: &str = "run --schedule 100y --time-zone UTC";

/// Calls `check` with the last release and today's version, in both orders, each time on a new store.
fn in_both_orders(check: impl Fn(&Program, &Program)) {
    for versions in [[Program::released, Program::today], [Program::today, Program::released]] {
        let directory = tempfile::tempdir().unwrap();
        let store = format!("sqlite:{}", directory.path().join("locks.db").display());
        let [first, second] = versions.map(|version| version(&store));
        check(&first, &second);
    }
}

#[test]
#[ignore = "full tier"]
fn wrapped_line_excludes_both_the_old_line_and_the_new() {
    in_both_orders(|first, second| {
        let old_line = "run -E 0 --once-per 100y old -- echo ran";
        assert_eq!(first.ok(&format!("{SCHEDULE} new -- leasehold {old_line}")), "ran");
        assert_eq!(second.ok(old_line), "");
        assert_eq!(second.ok(&format!("{SCHEDULE} new -- echo ran")), "");
    });
}

#[test]
#[ignore = "full tier"]
fn both_versions_honour_a_pause() {
    in_both_orders(|first, second| {
        let run = format!("{SCHEDULE} job -- echo ran");
        first.ok("run --once-for earlier job -- true");
        first.ok("jobs pause job --for 1h");
        assert_eq!(second.ok(&run), "");
        second.ok("jobs resume job");
        assert_eq!([first.ok(&run), second.ok(&run)], ["ran", ""]);
    });
}

#[test]
#[ignore = "full tier"]
fn replacement_survives_the_writes_of_the_other_version() {
    in_both_orders(|first, second| {
        let replaced = "run --schedule 50y --time-zone UTC job -- echo ran";
        assert_eq!(first.ok(replaced), "ran");
        first.ok("jobs declare job --schedule 100y --replaces 50y");
        second.ok("run --once-for other job -- true");
        for program in [first, second] {
            assert_eq!(program.ok(&format!("{SCHEDULE} job -- echo ran")), "");
            assert_eq!(program.ok(replaced), "");
            program.ok("jobs --check job");
        }
    });
}

#[test]
#[ignore = "full tier"]
fn both_versions_report_a_missed_run_until_its_schedule_is_retired() {
    in_both_orders(|first, second| {
        first.ok("jobs declare job --schedule 1s");
        lock_testkit::until("a missed run", || (second.run("jobs --check job").code == 1).then_some(()));
        assert_eq!(second.ok(&format!("{SCHEDULE} job -- echo ran")), "ran");
        first.expect(1, "jobs --check job");

        first.ok("jobs retire job --schedule 1s");
        second.ok("run --once-for other job -- true");
        first.ok("jobs --check job");
        second.ok("jobs --check job");
    });
}

#[test]
#[ignore = "full tier"]
fn both_versions_recognize_an_edit_of_the_time_of_day() {
    in_both_orders(|first, second| {
        let line = |minute| format!("run --schedule '{minute} 0 1 1 *' --time-zone UTC job -- echo ran");
        assert_eq!(first.ok(&line(0)), "ran");
        assert_eq!(second.ok(&line(1)), "");
        for program in [first, second] {
            assert_eq!(program.ok("jobs job").lines().count(), 1);
            program.ok("jobs --check job");
        }
    });
}

#[test]
#[ignore = "full tier"]
fn two_lines_of_the_last_release_both_run() {
    let directory = tempfile::tempdir().unwrap();
    let store = format!("sqlite:{}", directory.path().join("locks.db").display());
    let (released, today) = (Program::released(&store), Program::today(&store));
    for period in ["50y", "100y"] {
        released.ok(&format!("jobs declare job --schedule {period} --time-zone UTC"));
    }
    for period in ["50y", "100y"] {
        let line = format!("run --schedule {period} --time-zone UTC job -- echo ran");
        assert_eq!([today.ok(&line), released.ok(&line)], ["ran", ""]);
    }
    assert!(today.expect(0, "jobs job").stderr.contains("--also job"));
    released.ok("jobs --check job");
}
