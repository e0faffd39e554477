//! `run --repeat` after a restart, and after its clock was set back.

use std::fs::File;

use lock_testkit::{WallClock, equal, wait_until};
use rustix::process::Signal;

use crate::command::sandbox::{Running, Sandbox};

/// Logs the planned time of day and the attempt, such as `03:00 1`.
const LOG_START: &str = "echo $(echo $LEASEHOLD_SCHEDULED_TIME | cut -c12-16) $LEASEHOLD_ATTEMPT >> log";

/// A host that runs an hourly job, on a clock that the test sets.
struct Host {
    sandbox: Sandbox,
    clock: WallClock,
}

impl Host {
    fn at(time_of_day: &str) -> Host {
        let host = Host { sandbox: Sandbox::initialized(), clock: WallClock::new() };
        // A loop catches up only a time for which its schedule was declared.
        host.set_clock("00:30");
        let mut declare = host.sandbox.leasehold(&["-q", "jobs", "declare", "job", "--schedule", "0 * * * *"]);
        host.clock.preload_into(declare.env("TZ", "UTC"));
        assert!(declare.status().unwrap().success());
        host.set_clock(time_of_day);
        host
    }

    fn set_clock(&self, time_of_day: &str) {
        let time: jiff::Timestamp = format!("2027-03-01T{time_of_day}:01Z").parse().unwrap();
        self.clock.set(time.as_second() - jiff::Timestamp::now().as_second());
    }

    fn repeat(&self, options: &[&str], script: &str) -> Running {
        let mut command = self.sandbox.leasehold(&["run", "--schedule", "0 * * * *", "--repeat"]);
        command.args(options).args(["job", "--", "sh", "-c", script]).env("TZ", "UTC");
        self.clock.preload_into(&mut command);
        Running::spawn_with_stderr(&mut command, File::create(self.sandbox.path("errors")).unwrap().into())
    }

    #[track_caller]
    fn wait_for_log(&self, expected: &str) {
        wait_until(expected, || equal(self.sandbox.read("log"), expected));
    }

    fn wait_for_release(&self) {
        wait_until("a free lock", || equal(self.sandbox.exec(&["list"]).out, ""));
    }

    /// Waits until the loop has read a clock that was set back, and skips to this time of day.
    fn wait_for_warning(&self, next_run: &str) {
        let expected = format!("continues with the run for 2027-03-01T{next_run}");
        wait_until(&expected, || {
            let errors = self.sandbox.read("errors");
            if errors.contains(&expected) { Ok(()) } else { Err(errors) }
        });
    }
}

#[test]
fn clock_that_is_set_back_is_followed() {
    let host = Host::at("05:00");
    // The first step happens during a run.
    let script = format!("{LOG_START}; until test -e go; do sleep 0.02; done");
    let _repeating = host.repeat(&["--catch-up"], &script);
    host.wait_for_log("05:00 1\n");
    host.set_clock("04:30");
    host.sandbox.go();
    host.wait_for_warning("06:00");

    // A second step, while the loop waits. It ends shortly before a planned time, and is repeated in case the loop is
    // too slow to see it before that time.
    wait_until("the run of 03:00", || {
        let before: jiff::Timestamp = "2027-03-01T02:59:57Z".parse().unwrap();
        host.clock.set(before.as_second() - jiff::Timestamp::now().as_second());
        std::thread::sleep(std::time::Duration::from_secs(5));
        equal(host.sandbox.read("log"), "05:00 1\n03:00 1\n")
    });
}

#[test]
fn clock_that_is_set_back_repeats_no_run_whose_record_is_gone() {
    let host = Host::at("03:00");
    let _repeating = host.repeat(&["--catch-up"], LOG_START);
    host.wait_for_log("03:00 1\n");
    host.set_clock("04:00");
    host.wait_for_log("03:00 1\n04:00 1\n");
    host.wait_for_release();
    assert_eq!(host.sandbox.exec(&["clear", "job", "--schedule", "0 * * * *"]).code, Some(0));

    host.set_clock("02:30");
    host.wait_for_warning("05:00");
    host.set_clock("05:00");
    host.wait_for_log("03:00 1\n04:00 1\n05:00 1\n");
    assert_eq!(host.sandbox.exec(&["status", "--json", "job"]).json()["runs"].as_array().unwrap().len(), 1);
}

#[test]
fn restarted_process_retries_the_interrupted_run_up_to_its_limit() {
    let host = Host::at("03:00");
    let script = format!("{LOG_START}; exec sleep 600");
    let options = ["--max-attempts", "3", "--retry-delay", "100ms", "--ttl", "5s"];
    let first = host.repeat(&[&options[..], &["--catch-up"]].concat(), &script);
    host.wait_for_log("03:00 1\n");
    first.signal(Signal::TERM);
    first.end();

    for log in ["03:00 1\n03:00 2\n", "03:00 1\n03:00 2\n03:00 3\n"] {
        let restarted = host.repeat(&options, &script);
        host.wait_for_log(log);
        restarted.signal(Signal::KILL);
    }

    let _last = host.repeat(&[&options[..], &["-v"]].concat(), &script);
    host.sandbox.line("errors");
    host.wait_for_release();
    host.set_clock("04:00");
    host.wait_for_log("03:00 1\n03:00 2\n03:00 3\n04:00 1\n");
}
