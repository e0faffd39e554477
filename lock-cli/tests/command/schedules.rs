//! `run --schedule` and `jobs`, on hosts whose clocks and time zones the test sets.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use lock_testkit::WallClock;
use rustix::process::Signal;
use serde_json::json;

use crate::command::sandbox::{CommandOutput, Running, Sandbox, until};

pub(super) const NIGHTLY: &str = "0 3 * * *";
pub(super) const LOG_START: &str = "echo $LEASEHOLD_SCHEDULED_TIME $LEASEHOLD_ATTEMPT >> log";

/// A host whose clock runs from a given time.
pub(super) struct Host<'a> {
    sandbox: &'a Sandbox,
    clock: WallClock,
    zone: &'a str,
}

impl<'a> Host<'a> {
    pub(super) fn new(sandbox: &'a Sandbox, zone: &'a str) -> Host<'a> {
        Host { sandbox, clock: WallClock::new(), zone }
    }

    pub(super) fn at(&self, time: &str) -> &Self {
        self.clock.set(time.parse::<jiff::Timestamp>().unwrap().as_second() - jiff::Timestamp::now().as_second());
        self
    }

    pub(super) fn command(&self, args: &[&str]) -> Command {
        let mut command = self.sandbox.leasehold(args);
        self.clock.preload_into(command.env("TZ", self.zone));
        command
    }

    pub(super) fn exec(&self, args: &[&str]) -> CommandOutput {
        CommandOutput::of(self.command(args).output().unwrap())
    }

    pub(super) fn start(&self, options: &[&str], script: &str) -> Running {
        Running::spawn(&mut self.command(&[&["run"], options, &["job", "--", "sh", "-c", script]].concat()))
    }

    pub(super) fn run(&self, options: &[&str], script: &str) -> CommandOutput {
        self.start(options, script).end()
    }

    /// Declares a further schedule for the job as version 0.2.0 does, which ends no other.
    pub(super) fn add_line(&self, schedule: &str) {
        assert_silent(self.exec(&["-q", "jobs", "declare", "other", "--schedule", schedule]));
        let merge = "update runs set records = json_insert(records, '$.schedules[#]',
                json((select records -> '$.schedules[0]' from runs where name = 'other'))) where name = 'job';
            delete from runs where name = 'other'";
        rusqlite::Connection::open(self.sandbox.path("locks.db")).unwrap().execute_batch(merge).unwrap();
    }
}

/// Makes the latest planned time due without a run, so that a loop catches it up.
pub(super) fn make_overdue(sandbox: &Sandbox, schedule: &str, name: &str) {
    let period = sandbox.exec(&["run", "--schedule", schedule, name, "--", "printenv", "LEASEHOLD_PERIOD"]).out;
    assert_eq!(sandbox.exec(&["clear", name, period.trim()]).code, Some(0));
}

#[track_caller]
pub(super) fn assert_silent(result: CommandOutput) {
    assert_eq!((result.code, result.out.as_str(), result.err.as_str()), (Some(0), "", ""));
}

#[track_caller]
pub(super) fn assert_message(result: CommandOutput, code: i32, text: &str) {
    assert!(result.code == Some(code) && result.err.contains(text) && result.err.lines().count() == 1, "{result:?}");
}

#[test]
fn planned_time_runs_once_and_skips_are_silent() {
    let sandbox = Sandbox::new();
    let host = Host::new(&sandbox, "Europe/London");
    for time in ["2027-03-27T03:00:01Z", "2027-03-27T04:00:00Z", "2027-03-28T01:59:57Z", "2027-03-28T02:00:01Z"] {
        assert_silent(host.at(time).run(&["--schedule", NIGHTLY], LOG_START));
    }
    assert_eq!(sandbox.read("log"), "2027-03-27T03:00:00+00:00 1\n2027-03-28T03:00:00+01:00 1\n");
    assert_eq!(host.run(&["--schedule", NIGHTLY, "-E", "7"], "true").code, Some(7));
}

#[test]
fn quartz_and_spring_schedules_are_refused() {
    for (schedule, dialect) in [("0 0 3 ? * 1-5", "Quartz"), ("0 0 3 1-7 * MON", "Spring")] {
        let sandbox = Sandbox::new();
        let host = Host::new(&sandbox, "UTC");
        for options in [&["--schedule", schedule][..], &["--schedule", schedule, "--repeat"]] {
            assert_message(host.at("2027-03-01T03:00:01Z").run(options, "true"), 78, dialect);
        }
    }
}

#[test]
fn edit_that_follows_a_dialect_refusal_repeats_and_misses_no_run() {
    // Both expressions of a pair plan 2 and 3 March 2027, which are a Tuesday and a Wednesday.
    for (old, new) in [
        ("0 0 9 ? * 2-6", "0 0 9 ? * MON-FRI"),
        ("0 0 9 ? * 1-5", "0 0 9 ? * MON-FRI"),
        ("0 0 9 1-7 * MON-FRI", "0 0 9 1-7 * +MON-FRI"),
        ("0 0 9 1-7 * MON-FRI", "0 9 1-7 * MON-FRI"),
    ] {
        let sandbox = Sandbox::new();
        let host = Host::new(&sandbox, "UTC");
        // The job has run on the old times, here under a spelling with one reading.
        let same_times = old.trim_start_matches("0 ").replace('?', "*");
        assert_silent(host.at("2027-03-02T09:00:01Z").run(&["--schedule", &format!("0 {same_times}")], LOG_START));
        let refusal = host.run(&["--schedule", old], LOG_START).err;
        let advice = refusal.split('`').nth(1).unwrap_or_else(|| panic!("no command in {refusal:?}"));
        assert_eq!(advice, format!("leasehold jobs declare NAME --schedule NEW --replaces '{old}'"));
        let declared =
            host.at("2027-03-02T12:00:00Z").exec(&["jobs", "declare", "job", "--schedule", new, "--replaces", old]);
        assert_eq!(declared.code, Some(0), "{declared:?}");

        // One host has the new line, and another still has the old one.
        for line in [new, old] {
            host.at("2027-03-03T09:00:01Z").run(&["--schedule", line], LOG_START);
        }
        assert_eq!(sandbox.read("log").lines().count(), 2, "'{old}' edited to '{new}'");
        let checked = host.at("2027-03-03T10:00:00Z").exec(&["jobs", "--check"]);
        assert_eq!(checked.code, Some(0), "'{old}' edited to '{new}': {checked:?}");
    }
}

#[test]
fn host_in_another_zone_warns_and_skips_the_run() {
    let sandbox = Sandbox::new();
    assert_silent(
        Host::new(&sandbox, "Europe/Berlin").at("2027-03-01T02:00:01Z").run(&["--schedule", NIGHTLY], LOG_START),
    );
    let host = Host::new(&sandbox, "UTC");
    let result = host.at("2027-03-01T03:00:01Z").run(&["-q", "--schedule", NIGHTLY], LOG_START);
    assert_message(result, 0, "in the time zone Europe/Berlin, but this host uses UTC");
    assert_silent(host.run(&["--schedule", NIGHTLY, "--time-zone", "Europe/Berlin"], LOG_START));
    assert_eq!(sandbox.read("log").lines().count(), 1);
}

#[test]
fn monitor_in_another_zone_checks_a_host_whose_zone_has_no_name() {
    let sandbox = Sandbox::new();
    let (host, monitor) = (Host::new(&sandbox, "EST5EDT,M3.2.0,M11.1.0"), Host::new(&sandbox, "UTC"));
    // The host's clocks change on March 14.
    for (start, next) in [("12T14", "13T14"), ("13T14", "14T13"), ("14T13", "15T13")] {
        assert_silent(host.at(&format!("2027-03-{start}:00:01Z")).run(&["--schedule", "0 9 * * *"], "true"));
        assert_silent(monitor.at(&format!("2027-03-{start}:30:00Z")).exec(&["jobs", "--check"]));
        assert_eq!(monitor.exec(&["jobs", "--json"]).json()[0]["next_run"], format!("2027-03-{next}:00:00Z"));
        assert_silent(monitor.at(&format!("2027-03-{next}:01:00Z")).exec(&["jobs", "--check"]));
        assert_message(monitor.at(&format!("2027-03-{next}:10:00Z")).exec(&["jobs", "--check"]), 1, "was missed");
    }
}

#[test]
fn skipped_hour_of_a_zone_without_a_name_causes_no_false_miss() {
    for (schedule, last, next) in [("30 2 * * *", "13T07:30", "14T07"), ("0 */2 * * *", "14T05:00", "14T08")] {
        let sandbox = Sandbox::new();
        let host = Host::new(&sandbox, "EST5EDT,M3.2.0,M11.1.0");
        let monitor = Host::new(&sandbox, "UTC");
        let check = ["jobs", "--check", "--since", "2d"];
        assert_silent(host.at(&format!("2027-03-{last}:01Z")).run(&["--schedule", schedule], "true"));
        assert_silent(monitor.at("2027-03-14T06:50:00Z").exec(&check));
        let late = format!("2027-03-{next}:10:00Z");
        assert_message(monitor.at(&late).exec(&check), 1, "was missed");
        assert_silent(host.at(&late).run(&["--schedule", schedule], "true"));
        assert_silent(monitor.exec(&check));
    }
}

#[test]
fn run_blocked_by_a_hung_run_fails_the_check() {
    let sandbox = Sandbox::new();
    let (hung_host, host) = (Host::new(&sandbox, "UTC"), Host::new(&sandbox, "UTC"));
    // SQLite's leases do not follow the wall clock, so the hosts can be a day apart.
    let hung = hung_host.at("2027-03-01T03:00:01Z").start(&["--schedule", NIGHTLY], "echo up > up; exec sleep 600");
    sandbox.line("up");
    assert_silent(hung_host.exec(&["jobs", "--check"]));

    let result =
        host.at("2027-03-02T03:00:01Z").run(&["--schedule", NIGHTLY, "--wait", "1s", "-q", "-E", "0"], LOG_START);
    assert_message(result, 75, "missed its run for 2027-03-02T03:00:00+00:00");
    assert_eq!(host.exec(&["status", "--json", "job"]).json()["runs"][0]["outcome"], "missed");
    assert_message(host.exec(&["jobs", "--check", "job"]), 1, "an earlier run still holds the lock");

    // Without a limit, a start ends at the next planned time.
    assert_message(host.run(&["--schedule", "*/2 * * * * *"], LOG_START), 75, "missed its run");
    assert_eq!(sandbox.read("log"), "");
    hung.signal(Signal::TERM);
    hung.end();
}

#[test]
fn failed_run_is_retried_up_to_its_limit() {
    let sandbox = Sandbox::new();
    let host = Host::new(&sandbox, "UTC");
    let options = ["--schedule", NIGHTLY, "--max-attempts", "2", "--retry-delay", "100ms"];
    let script = "echo $LEASEHOLD_ATTEMPT >> log; exit 3";
    assert_eq!(host.at("2027-03-01T03:00:01Z").run(&options, script).code, Some(3));
    assert_silent(host.run(&options, script));
    assert_eq!(sandbox.read("log"), "1\n2\n");
    assert_message(host.exec(&["jobs", "--check"]), 1, "failed: exit code 3 (attempt 2)");

    assert_silent(host.at("2027-03-02T03:00:01Z").run(&options, "[ $LEASEHOLD_ATTEMPT = 2 ]"));
    assert_silent(host.exec(&["jobs", "--check"]));
}

#[test]
fn job_also_holds_additional_names() {
    let sandbox = Sandbox::new();
    let script = "$LEASEHOLD run --try database true; echo $? $LEASEHOLD_NAME $(echo $LEASEHOLD_HELD | wc -w) > log";
    for once in [["--schedule", "@yearly"], ["--once-per", "100y"]] {
        assert_eq!(sandbox.run(&[&once[..], &["--also", "database", "job"]].concat(), script).end().code, Some(0));
        assert_eq!(sandbox.read("log"), "75 job 2\n");
        std::fs::remove_file(sandbox.path("log")).unwrap();
    }
    assert_eq!(sandbox.exec(&["list"]).out, "");
}

#[test]
fn unstartable_program_is_refused_before_connecting() {
    let sandbox = Sandbox::new();
    for (name, text, mode) in
        [("no-interpreter", "#!/missing/sh\n", 0o755), ("crlf", "#!/bin/sh\r\n", 0o755), ("plain", "", 0o644)]
    {
        std::fs::write(sandbox.path(name), text).unwrap();
        std::fs::set_permissions(sandbox.path(name), std::fs::Permissions::from_mode(mode)).unwrap();
    }
    for (program, code) in
        [("missing", 127), ("./missing", 127), ("./no-interpreter", 127), ("./crlf", 127), ("./plain", 126), ("/", 126)]
    {
        assert_message(sandbox.exec(&["run", "--schedule", NIGHTLY, "job", program]), code, "cannot run");
    }
    assert_message(sandbox.exec(&["run", "--schedule", NIGHTLY, "job", "./crlf"]), 127, r#"#! line, "/bin/sh\r""#);
    assert!(!sandbox.path("locks.db").exists());
}

#[test]
#[cfg(feature = "redis")]
fn repeat_reports_a_redis_that_is_down_at_startup() {
    let sandbox = Sandbox::at(format!("redis://127.0.0.1:{}", lock_testkit::free_port()));
    let mut command = sandbox.leasehold(&["run", "--schedule", NIGHTLY, "--repeat", "job", "true"]);
    let mut host = lock_testkit::Process::start(command.stderr(std::fs::File::create(sandbox.path("errors")).unwrap()));
    let line = sandbox.line("errors");
    assert!(line.contains("waiting for the store"), "{line}");
    host.terminate();
    assert_eq!(host.wait().code(), Some(143));
}

#[test]
fn period_is_chosen_before_waiting_for_the_store() {
    let sandbox = Sandbox::initialized();
    let host = Host::new(&sandbox, "UTC");
    assert!(Command::new("mkfifo").arg(sandbox.path("config")).status().unwrap().success());
    let start = host
        .at("2027-03-01T23:00:00Z")
        .start(&["--config", "config", "--once-per", "1d"], "echo $LEASEHOLD_PERIOD > log");
    // Opening the pipe waits for the command to read it.
    let mut config = std::fs::File::create(sandbox.path("config")).unwrap();
    host.at("2027-03-02T01:00:00Z");
    std::io::Write::write_all(&mut config, format!("[locks.a]\nurl = {:?}", sandbox.store()).as_bytes()).unwrap();
    drop(config);
    assert_silent(start.end());
    assert_eq!(sandbox.read("log"), "2027-03-01\n");
}

#[test]
fn once_per_takes_the_zone_of_its_first_host() {
    let sandbox = Sandbox::new();
    let (london, container) = (Host::new(&sandbox, "Europe/London"), Host::new(&sandbox, "UTC"));
    let start = |host: &Host<'_>, time: &str| {
        host.at(&format!("2027-{time}:00:01Z")).run(&["--once-per", "1mo"], "echo $LEASEHOLD_PERIOD >> log")
    };
    assert_silent(start(&london, "03-01T00"));
    assert_silent(start(&london, "03-31T23"));
    assert_message(start(&container, "04-30T23"), 0, "runs for 2027-05-01: periods are in Europe/London");
    assert_silent(start(&london, "05-31T23"));
    assert_eq!(sandbox.read("log"), "2027-03-01\n2027-04-01\n2027-05-01\n2027-06-01\n");
    let skipped = container.at("2027-06-01T00:00:01Z").run(&["--once-per", "1mo"], "true");
    assert!(skipped.code == Some(75) && !skipped.err.contains("--time-zone"), "{skipped:?}");
}

#[test]
fn once_per_says_when_the_stored_zone_gives_another_period() {
    let sandbox = Sandbox::new();
    let (laptop, server) = (Host::new(&sandbox, "America/Los_Angeles"), Host::new(&sandbox, "UTC"));
    let quiet = ["-q", "-E", "0", "--once-per", "1d"];
    let hint = "periods are in America/Los_Angeles, but this host's time zone is UTC; pass the same --time-zone";
    assert_silent(laptop.at("2027-03-01T18:00:01Z").run(&quiet, "true"));
    assert_message(server.at("2027-03-02T03:00:01Z").run(&quiet, "false"), 0, &format!("skips a run: {hint}"));
    assert_message(server.at("2027-03-03T03:00:01Z").run(&quiet, "true"), 0, &format!("runs for 2027-03-02: {hint}"));
    // Both zones have the same date at noon.
    assert_silent(server.at("2027-03-03T12:00:01Z").run(&quiet, "true"));
    assert_silent(server.at("2027-03-04T03:00:01Z").run(&[&quiet[..], &["--time-zone", "UTC"]].concat(), "true"));
}

#[test]
fn hourly_once_per_line_in_another_zone_warns_at_most_once_a_day() {
    for (first_zone, warnings) in [("America/Los_Angeles", 0), ("Asia/Tokyo", 1)] {
        let sandbox = Sandbox::new();
        let quiet = ["-q", "-E", "0", "--once-per", "1d"];
        assert_silent(Host::new(&sandbox, first_zone).at("2027-03-01T08:00:01Z").run(&quiet, "true"));
        let server = Host::new(&sandbox, "UTC");
        server.at("2027-03-01T15:00:01Z").run(&quiet, "true");
        let starts = (0..24).map(|hour| server.at(&format!("2027-03-02T{hour:02}:00:01Z")).run(&quiet, "true"));
        let messages: String = starts.map(|start| start.err).collect();
        assert_eq!(messages.lines().count(), warnings, "{messages}");
    }
}

#[test]
fn once_per_runs_silently_in_utc_and_for_hours_that_both_zones_share() {
    for (first_zone, period) in [("UTC", "1d"), ("Europe/Berlin", "1h")] {
        let sandbox = Sandbox::new();
        assert_silent(Host::new(&sandbox, first_zone).at("2027-03-01T18:00:01Z").run(&["--once-per", period], "true"));
        assert_silent(
            Host::new(&sandbox, "Asia/Tokyo").at("2027-03-02T18:00:01Z").run(&["--once-per", period], "true"),
        );
    }
}

#[test]
fn once_per_in_utc_names_the_host_zone_when_it_skips() {
    let sandbox = Sandbox::new();
    let host = Host::new(&sandbox, "Europe/London");
    let quiet = ["-q", "-E", "0", "--once-per", "1mo"];
    assert_silent(Host::new(&sandbox, "UTC").at("2027-03-01T00:00:01Z").run(&quiet, "true"));
    assert_silent(host.at("2027-03-01T00:00:01Z").run(&quiet, "true"));
    assert_message(host.run(&quiet[3..], "true"), 75, "--time-zone Europe/London");
    assert_message(host.at("2027-03-31T23:00:01Z").run(&quiet, "true"), 0, "skips a run");
    assert_silent(host.run(&["--once-per", "1mo", "--time-zone", "local"], "echo $LEASEHOLD_PERIOD > log"));
    assert_eq!(sandbox.read("log"), "2027-04-01\n");
}

#[test]
fn jobs_lists_each_schedule_and_check_needs_a_known_job() {
    let sandbox = Sandbox::initialized();
    let host = Host::new(&sandbox, "Europe/Berlin");
    assert_message(host.exec(&["jobs", "--check"]), 1, "no job has run records");
    assert_silent(host.at("2027-03-07T03:00:01Z").run(&["--schedule", NIGHTLY], "true"));
    host.add_line("0 4 * * 7");
    assert_eq!(host.run(&["--schedule", "0 4 * * 7"], "exit 3").code, Some(3));

    let jobs = host.exec(&["jobs", "--json"]).json();
    let summary = |at: usize| {
        let job = &jobs[at];
        json!([
            job["schedule"],
            job["time_zone"],
            job["ok"],
            job["state"],
            job["last_success"]["period"],
            job["next_run"]
        ])
    };
    assert_eq!(summary(0), json!(["0 4 * * 7", "Europe/Berlin", false, "failed", null, "2027-03-14T03:00:00Z"]));
    let nightly =
        json!([NIGHTLY, "Europe/Berlin", true, "succeeded", "2027-03-07T03:00:00+01:00", "2027-03-08T02:00:00Z"]);
    assert_eq!(summary(1), nightly);
    let text = host.exec(&["jobs"]);
    let first = "job\t0 4 * * 7 Europe/Berlin\tfailed\tfailed: exit code 3\t–\t2027-03-14T04:00:00+01:00";
    assert_eq!((text.code, text.out.lines().next()), (Some(0), Some(first)));

    assert_eq!(host.exec(&["clear", "job", "--schedule", "0 4 * * sun"]).code, Some(0));
    assert_silent(host.exec(&["jobs", "--check", "job"]));
    assert_message(host.exec(&["jobs", "--check", "jbo"]), 1, "\"jbo\" has no run records");
    assert_message(
        host.at("2027-03-08T02:10:00Z").exec(&["jobs", "--check"]),
        1,
        "2027-03-08T03:00:00+01:00 was missed",
    );
    assert_silent(host.exec(&["jobs", "--check", "--grace", "1h"]));
}

#[test]
#[cfg(feature = "redis")]
fn outage_fails_the_check_and_the_planned_run() {
    use lock_testkit::Server as _;

    let mut redis = lock_testkit::RedisServer::start(&[]);
    let sandbox = Sandbox::at(redis.url());
    assert_silent(sandbox.exec(&["run", "--schedule", "@yearly", "job", "true"]));
    redis.crash();
    assert_eq!(sandbox.exec(&["jobs", "--check", "job"]).code, Some(69));
    assert_message(sandbox.exec(&["run", "--schedule", "2s", "-E", "0", "job", "true"]), 69, "may have missed its run");
}

#[test]
fn repeat_catches_up_survives_a_failure_and_stops_on_a_signal() {
    let sandbox = Sandbox::new();
    let host = Host::new(&sandbox, "UTC");
    let script = format!("{LOG_START}; [ $(wc -l < log) -gt 1 ]");
    assert_silent(host.at("2027-03-01T00:00:00Z").exec(&["-q", "jobs", "declare", "job", "--schedule", NIGHTLY]));
    let repeating = host.at("2027-03-01T12:00:00Z").start(&["--schedule", NIGHTLY, "--repeat", "--catch-up"], &script);
    sandbox.line("log");
    host.at("2027-03-02T03:00:01Z");
    until("the second run's success", || {
        (host.exec(&["jobs", "--json"]).json()[0]["state"] == "succeeded").then_some(())
    });
    repeating.signal(Signal::TERM);
    let result = repeating.end();
    // The signal may arrive while the lock is still being released.
    assert!(matches!(result.code, Some(0 | 143)) && result.err.contains("the run of \"job\" failed"), "{result:?}");
    assert_eq!(sandbox.read("log"), "2027-03-01T03:00:00+00:00 1\n2027-03-02T03:00:00+00:00 1\n");
    assert_eq!(sandbox.exec(&["list"]).out, "");
}

#[test]
fn prune_can_keep_job_records_for_longer_than_locks() {
    let sandbox = Sandbox::new();
    sandbox.exec(&["run", "--once-for", "a", "job", "true"]);
    assert_eq!(sandbox.exec(&["prune", "--idle", "0s", "--jobs-idle", "1y"]).out, "");
    assert_eq!(sandbox.exec(&["prune", "--jobs-idle", "0s"]).out, "1 job records removed\n");
}

#[test]
fn bad_schedule_options_are_refused_in_one_line() {
    let sandbox = Sandbox::new();
    for (options, text) in [
        (&["--schedule", "0 3 * *"][..], "4 fields instead of 5"),
        (&["--schedule", "0 0 31 2 *"], "no such date"),
        (&["--schedule", "@reboot"], "no planned time"),
        (&["--schedule", NIGHTLY, "--once-per", "1d"], "--once-per"),
        (&["--schedule", NIGHTLY, "--catch-up"], "--repeat"),
        (&["--schedule", NIGHTLY, "--max-attempts", "0"], "1 or more"),
        (&["--schedule", NIGHTLY, "--repeat", "--catch-up=soon"], "expected a duration"),
        (&["--schedule", NIGHTLY, "--at", "03:00"], "such as 2026-03-29T03:00"),
        (&["--schedule", NIGHTLY, "--at", "2026-03-29T03:00", "--repeat"], "--repeat"),
        (&["--schedule", NIGHTLY, "--again"], "--at"),
        (&["--at", "2026-03-29T03:00"], "--schedule"),
        (&["--repeat"], "--schedule"),
        (&["--repeat", "--once-per", "1d"], "--repeat"),
    ] {
        assert_message(sandbox.exec(&[&["run"], options, &["job", "true"]].concat()), 64, text);
    }
    assert_message(Host::new(&sandbox, "Mars/Olympus").run(&["--schedule", NIGHTLY], "true"), 78, "in TZ");
}
