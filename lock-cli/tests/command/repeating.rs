//! Three `--repeat` processes run short periods exactly once each. Every store with run records takes this test.

use std::process::Command;
use std::time::Duration;

use lock_testkit::{Process, wait_at_most};

/// Long enough for the slowest store to start a run on a busy machine.
const PERIOD_SECONDS: i64 = 4;

pub(crate) fn check(url: &str) {
    // The loop is the same on every store, so one of them is enough for a long run.
    let periods = if url.starts_with("sqlite:") { 20 } else { 5 };
    let directory = tempfile::tempdir().unwrap();
    let command = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        command.args(args).env("LEASEHOLD_STORE", url).current_dir(&directory);
        command
    };
    assert!(command(&["init"]).output().unwrap().status.success());
    let (schedule, script) = (format!("*/{PERIOD_SECONDS} * * * * *"), "echo $LEASEHOLD_SCHEDULED_TIME >> log");
    let start = |()| {
        Process::start(&mut command(&["run", "--schedule", &schedule, "--repeat", "repeated", "sh", "-c", script]))
    };
    let mut hosts = [(); 3].map(start);

    let read = || std::fs::read_to_string(directory.path().join("log")).unwrap_or_default();
    wait_at_most(Duration::from_secs(300), &format!("{periods} runs"), || {
        Some(read()).filter(|log| log.lines().count() >= periods).ok_or_else(read)
    });
    hosts.iter().for_each(Process::terminate);
    for host in &mut hosts {
        assert!(matches!(host.wait().code(), Some(0 | 143)));
    }
    let log = read();
    let times: Vec<_> = log.lines().map(|time| time.parse::<jiff::Timestamp>().unwrap().as_second()).collect();
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] == PERIOD_SECONDS), "{log}");
    assert_eq!(command(&["list"]).output().unwrap().stdout, b"");
}
