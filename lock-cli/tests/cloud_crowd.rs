//! Eighty commands with default settings share one record in a bucket, and no holder loses its lease.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use lock_testkit::{Minio, Process, new_folder, wait_until};

const COMMANDS: usize = 80;
/// Longer than the default TTL, so that only renewals can keep a lease.
const HOLD: Duration = Duration::from_secs(35);

/// A command that holds its lock until its input is closed.
struct Run {
    process: Process,
    log: PathBuf,
}

impl Run {
    fn start(server: &Minio, log: PathBuf, options: &[&str]) -> Run {
        let (mut command, output) = (Command::new(env!("CARGO_BIN_EXE_leasehold")), File::create(&log).unwrap());
        command.env("LEASEHOLD_STORE", server.url("app")).args(["run", "--wait", "10m"]).args(options);
        command.args(["job", "--", "sh", "-c", "echo holding; exec cat"]);
        command.stdin(Stdio::piped()).stdout(output.try_clone().unwrap()).stderr(output);
        Run { process: Process::start(&mut command), log }
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn wait_for(&self, text: &str) {
        wait_until(text, || if self.log().contains(text) { Ok(()) } else { Err(self.log()) });
    }

    fn close_input(&mut self) {
        drop(self.process.child().stdin.take());
    }
}

fn finish(mut runs: Vec<Run>) {
    runs.iter_mut().for_each(Run::close_input);
    for mut run in runs {
        let status = wait_until("a command's end", || run.process.try_wait());
        assert!(status.success(), "{status}: {}", run.log());
    }
}

#[test]
#[ignore = "full tier"]
fn holder_keeps_its_lease_among_eighty_waiters_on_s3() {
    let (server, directory) = (Minio::start(), new_folder());
    let start = |number: usize| Run::start(&server, directory.path().join(number.to_string()), &[]);
    let holder = start(0);
    holder.wait_for("holding");
    let mut runs: Vec<_> = (1..=COMMANDS).map(start).collect();
    runs.iter().for_each(|run| run.wait_for("waiting for"));
    std::thread::sleep(HOLD);
    assert!(runs.iter().all(|run| !run.log().contains("holding")), "a waiter has the lock: {}", holder.log());
    runs.insert(0, holder);
    finish(runs);
}

#[test]
#[ignore = "full tier"]
fn eighty_holders_of_slots_keep_their_leases_on_s3() {
    let (server, directory) = (Minio::start(), new_folder());
    let start = |number: usize| Run::start(&server, directory.path().join(number.to_string()), &["--slots", "100"]);
    let runs: Vec<_> = (0..COMMANDS).map(start).collect();
    runs.iter().for_each(|run| run.wait_for("holding"));
    std::thread::sleep(HOLD);
    finish(runs);
}
