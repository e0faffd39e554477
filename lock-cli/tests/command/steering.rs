//! What an operator does with a scheduled job: checking it, running it by hand, pausing it and editing its schedule.

use rustix::process::Signal;

use crate::command::sandbox::{Sandbox, until};
use crate::command::schedules::{Host, LOG_START, NIGHTLY, assert_message, assert_silent};

/// A host in Berlin that has run the night of March 1.
fn host_with_a_run(sandbox: &Sandbox) -> Host<'_> {
    let host = Host::new(sandbox, "Europe/Berlin");
    assert_silent(host.at("2027-03-01T02:00:01Z").run(&["--schedule", NIGHTLY], "true"));
    host
}

#[test]
fn missed_night_is_reported_until_it_is_run_by_hand() {
    let sandbox = Sandbox::new();
    let host = host_with_a_run(&sandbox);
    assert_message(host.at("2027-03-02T09:00:00Z").exec(&["jobs", "--check"]), 1, "add --at 2027-03-02T03:00:00+01:00");

    assert_eq!(host.exec(&["status", "--json", "job"]).json()["jobs"][0]["state"], "missed");
    assert!(host.exec(&["status", "job"]).out.contains("1 of 2 planned times had no start"));

    assert_silent(host.at("2027-03-03T02:00:01Z").run(&["--schedule", NIGHTLY], "true"));
    assert_silent(host.exec(&["jobs", "--check", "--since", "1h"]));
    let since = ["jobs", "--check", "--since", "2d"];
    assert_message(host.exec(&since), 1, "2027-03-02T03:00:00+01:00 was missed; a later run has succeeded");

    assert_silent(host.run(&["--schedule", NIGHTLY, "--at", "2027-03-02T03:00"], LOG_START));
    assert_eq!(sandbox.read("log"), "2027-03-02T03:00:00+01:00 1\n");
    assert_silent(host.exec(&since));
}

#[test]
fn again_makes_one_more_attempt() {
    let sandbox = Sandbox::new();
    let host = host_with_a_run(&sandbox);
    let at = ["--schedule", NIGHTLY, "--retry", "--at", "2027-03-01T03:00:00+01:00"];
    assert_message(host.run(&at, LOG_START), 0, "add --again");
    assert_eq!(host.run(&[&at[..], &["--again"]].concat(), &format!("{LOG_START}; exit 3")).code, Some(3));
    assert_eq!(sandbox.read("log"), "2027-03-01T03:00:00+01:00 2\n");
    assert_message(host.run(&["--schedule", NIGHTLY, "--at", "2027-03-01"], "true"), 78, "the nearest are");
}

#[test]
fn paused_job_is_silent_and_passes_the_check() {
    let sandbox = Sandbox::new();
    let host = host_with_a_run(&sandbox);
    assert_message(host.exec(&["jobs", "pause", "job"]), 64, "--for 2h");
    assert_message(host.exec(&["jobs", "pause", "jbo", "--for", "1h"]), 1, "has no run records");
    assert_message(host.exec(&["jobs", "pause", "job", "--for", "7d"]), 0, "is paused");

    assert_silent(host.at("2027-03-02T02:00:01Z").run(&["--schedule", NIGHTLY], LOG_START));
    assert_silent(host.at("2027-03-02T09:00:00Z").exec(&["jobs", "--check", "--since", "7d"]));
    assert_eq!(host.exec(&["jobs"]).out.split('\t').nth(2), Some("paused"));

    assert_message(host.exec(&["jobs", "resume", "job"]), 0, "runs again");
    assert_message(host.exec(&["jobs", "resume", "job"]), 1, "is not paused");
    assert_silent(host.at("2027-03-03T02:00:01Z").run(&["--schedule", NIGHTLY], LOG_START));
    assert_eq!(sandbox.read("log"), "2027-03-03T03:00:00+01:00 1\n");
}

#[test]
fn jobs_named_pause_and_resume_can_still_be_checked() {
    let sandbox = Sandbox::new();
    for name in ["pause", "resume"] {
        assert_silent(sandbox.exec(&["run", "--once-for", "a", name, "true"]));
        assert!(sandbox.exec(&["jobs", name]).out.starts_with(name));
    }
    assert_silent(sandbox.exec(&["jobs", "--check", "pause", "resume"]));
    assert_silent(sandbox.exec(&["jobs", "--check", "resume", "pause"]));
}

#[test]
fn edited_schedule_is_not_caught_up() {
    let sandbox = Sandbox::new();
    let host = host_with_a_run(&sandbox);
    let options = ["--schedule", "0 4 * * *", "--repeat", "--catch-up=12h"];
    let repeating = host.at("2027-03-01T12:00:00Z").start(&options, LOG_START);
    until("the new schedule", || host.exec(&["jobs"]).out.contains("0 4 * * *").then_some(()));
    host.at("2027-03-02T03:00:01Z");
    assert_eq!(sandbox.line("log"), "2027-03-02T04:00:00+01:00 1");
    repeating.signal(Signal::TERM);
    assert!(repeating.end().err.contains("skips its run for 2027-03-01T04:00:00+01:00"));
}

#[test]
fn schedule_is_declared_replaced_and_retired() {
    let sandbox = Sandbox::new();
    let host = Host::new(&sandbox, "Europe/Berlin");
    let laptop = Host::new(&sandbox, "Asia/Tokyo");
    let declare = ["jobs", "declare", "job", "--schedule", "0 4 * * *", "--time-zone", "Europe/Berlin"];
    assert_message(laptop.at("2027-03-01T12:00:00Z").exec(&declare), 0, "2027-03-02T04:00:00+01:00");
    assert_silent(laptop.exec(&["jobs", "--check", "job"]));
    assert!(laptop.exec(&["status", "job"]).out.contains("next run at 2027-03-02T03:00:00Z"));

    let replace = ["-q", "jobs", "declare", "job", "--schedule", NIGHTLY, "--replaces", "0 4 * * *"];
    assert_message(laptop.at("2027-03-02T02:30:00Z").exec(&replace), 0, "add --at 2027-03-02T03:00:00+01:00");
    assert_message(host.at("2027-03-02T03:00:01Z").run(&["--schedule", "0 4 * * *"], "false"), 0, "was replaced");
    assert_message(host.exec(&["jobs", "--check"]), 1, "was missed");

    assert_message(host.exec(&["jobs", "retire", "job"]), 0, "is retired");
    assert_message(host.exec(&["jobs", "retire", "job"]), 1, "already retired");
    assert_message(host.exec(&["jobs", "declare", "job"]), 64, "--schedule");
    assert_message(host.exec(&["jobs", "job", "--schedule", NIGHTLY]), 64, "jobs declare NAME");
}

#[test]
fn check_names_the_line_that_repeats_a_failure_from_before_a_change() {
    let sandbox = Sandbox::new();
    let host = Host::new(&sandbox, "UTC");
    assert_eq!(host.at("2027-03-01T03:00:01Z").run(&["--schedule", NIGHTLY], "exit 3").code, Some(3));
    assert_silent(host.exec(&["-q", "jobs", "declare", "job", "--schedule", "0 4 * * *", "--replaces", NIGHTLY]));
    let remedy = "--schedule '0 3 * * *' --time-zone UTC, and add --at 2027-03-01T03:00:00+00:00 --again";
    assert_message(host.exec(&["jobs", "--check"]), 1, remedy);
    assert_silent(host.run(&["--schedule", NIGHTLY, "--at", "2027-03-01T03:00:00+00:00", "--again"], "true"));
    assert_silent(host.exec(&["jobs", "--check"]));
}

#[test]
fn declaration_that_removes_a_limit_warns_once() {
    for options in [&[NIGHTLY][..], &["0 4 * * *", "--replaces", NIGHTLY]] {
        let sandbox = Sandbox::new();
        let host = Host::new(&sandbox, "UTC");
        assert_silent(host.at("2027-03-01T03:30:00Z").run(&["--schedule", NIGHTLY, "--missed-after", "90m"], "true"));
        let declare = [&["-q", "jobs", "declare", "job", "--schedule"], options].concat();
        assert_message(host.exec(&declare), 0, "--missed-after 1h30m");
        assert_silent(host.exec(&declare));
    }
}

#[test]
fn run_by_hand_uses_the_stored_zone_and_warns_of_an_unknown_schedule() {
    let sandbox = Sandbox::new();
    host_with_a_run(&sandbox);
    let laptop = Host::new(&sandbox, "Asia/Tokyo");
    for at in ["2027-03-02T03:00", "2027-03-03T03:00:00+01:00"] {
        assert_silent(laptop.at("2027-03-03T12:00:00Z").run(&["--schedule", NIGHTLY, "--at", at], LOG_START));
    }
    assert_eq!(sandbox.read("log"), "2027-03-02T03:00:00+01:00 1\n2027-03-03T03:00:00+01:00 1\n");
    assert_eq!(laptop.exec(&["jobs", "--json"]).json()[0]["next_run"], "2027-03-04T02:00:00Z");
    assert_message(laptop.run(&["--schedule", "@daily", "--at", "2027-03-03"], "true"), 0, "has no schedule '@daily'");
}

#[test]
fn start_far_from_a_planned_time_warns() {
    let sandbox = Sandbox::new();
    let host = host_with_a_run(&sandbox);
    for time in ["2027-03-01T08:00:00Z", "2027-03-02T01:59:00Z"] {
        assert_message(host.at(time).run(&["-q", "--schedule", NIGHTLY], "false"), 0, "plans no run now");
    }
}

#[test]
fn run_from_the_future_is_reported_by_starts_and_by_the_check() {
    let sandbox = Sandbox::new();
    let host = host_with_a_run(&sandbox);
    host.at("2027-02-28T02:00:01Z");
    assert_message(host.run(&["-q", "--schedule", NIGHTLY], "true"), 0, "began in the future");
    assert_message(host.exec(&["jobs", "--check"]), 1, "began in the future");
}

#[test]
fn period_written_like_a_time_of_day_is_refused() {
    let sandbox = Sandbox::new();
    assert_message(sandbox.exec(&["run", "--schedule", "03:00:00", "job", "true"]), 78, "would run every 3h");
}

#[test]
fn short_help_of_run_fits_on_about_one_screen() {
    let sandbox = Sandbox::new();
    let short = sandbox.exec(&["run", "-h"]).out;
    assert!(short.lines().count() <= 36 && short.contains("--schedule"), "{short}");
    assert!(sandbox.exec(&["run", "--help"]).out.contains("--lock-delay"));
}

#[test]
fn help_is_about_the_command_that_was_named() {
    let sandbox = Sandbox::new();
    for verb in ["declare", "retire", "pause", "resume"] {
        let help = sandbox.exec(&["help", "jobs", verb]);
        assert!(help.code == Some(0) && help.out.contains(&format!("jobs {verb} NAME")), "{help:?}");
    }
    assert_message(
        sandbox.exec(&["help", "jobs", "other"]),
        64,
        "unrecognized subcommand at position 3; see leasehold --help",
    );
    let elect = sandbox.exec(&["elect", "--help"]).out;
    for word in ["--on-abandoned", "--once-per", "LEASEHOLD_PERIOD"] {
        assert!(!elect.contains(word), "{word} in {elect}");
    }
}
