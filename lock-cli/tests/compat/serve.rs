//! The paths and metrics of `serve`, as the last release has them.

use std::process::Command;

use lock_testkit::{Process, free_port, wait_until};

use crate::compat::program::{Program, output};

const SERIES: &str = r#"
leasehold_job_last_duration_seconds{name="job"}
leasehold_job_last_outcome{name="job",outcome="succeeded"}
leasehold_job_last_success_timestamp_seconds{name="job"}
leasehold_job_problem_streaks{name="job"}
leasehold_job_problems_since_success{name="job"}
leasehold_job_state{name="job",state="succeeded"}
leasehold_store_abandoned_locks
leasehold_store_all_jobs_read
leasehold_store_all_schedules_read
leasehold_store_held_locks
leasehold_store_jobs
leasehold_store_last_scan_timestamp_seconds
leasehold_store_longest_hold_seconds
leasehold_store_scans_total
leasehold_store_unread_queues
leasehold_store_up
leasehold_store_waiters
"#;

/// Returns the body of a successful response, or curl's error.
fn get(address: &str, path: &str) -> Result<String, String> {
    let mut curl = Command::new("curl");
    curl.args(["--disable", "--silent", "--show-error", "--fail", "--noproxy", "*"]);
    let response = output(curl.arg(format!("http://{address}{path}")));
    if response.code == 0 { Ok(response.stdout) } else { Err(response.stderr) }
}

fn check(program: impl FnOnce(&str) -> Program) {
    let directory = tempfile::tempdir().unwrap();
    let program = program(&format!("sqlite:{}/locks.db", directory.path().display()));
    program.ok("run --once-for first job -- true");
    let _leader = program.hold("elect --ttl 10m --value here leader");
    let address = format!("127.0.0.1:{}", free_port());
    let line =
        format!("exec leasehold -q serve --listen {address} --interval 1s --grace 1m --allow-host locks --no-auth");
    let _server = Process::start(&mut program.shell(&line));

    for (path, expected) in [
        ("/healthz", ""),
        ("/api/list?prefix=lead", r#""name":"leader""#),
        ("/api/jobs", r#""state":"succeeded""#),
        ("/api/doctor", r#""findings""#),
        ("/leader/leader", "here"),
        ("/leader/leader?is=here", ""),
    ] {
        let body = wait_until(path, || get(&address, path));
        assert!(body.contains(expected), "{path}: {body}");
    }
    let metrics = get(&address, "/metrics").unwrap();
    let exported: Vec<_> = metrics.lines().filter_map(|line| line.split(' ').next()).collect();
    let missing: Vec<_> = SERIES.split_whitespace().filter(|series| !exported.contains(series)).collect();
    assert!(missing.is_empty(), "{missing:#?} are missing from\n{metrics}");
}

#[test]
fn paths_and_metrics_are_kept() {
    check(Program::today);
}

#[test]
#[ignore = "full tier"]
fn paths_and_metrics_are_those_of_the_last_release() {
    check(Program::released);
}
