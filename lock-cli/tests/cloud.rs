//! The command on Kubernetes and MinIO, where no server expires a dead holder's lease.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use lock_testkit::{Kubernetes, Minio, Process};

const TTL: Duration = Duration::from_secs(12);

fn a_fresh_try_follows_a_killed_holder(url: &str) {
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        command.env("LEASEHOLD_STORE", format!("{url}&response_timeout=30s"));
        command.args(["run", "--try", "--ttl", &format!("{}s", TTL.as_secs()), "job", "--"]).args(arguments);
        command
    };
    let started = Instant::now();
    let mut holder = run(&["sh", "-c", "echo held; exec cat"]);
    let mut holder = Process::start(holder.stdin(Stdio::piped()).stdout(Stdio::piped()));
    assert_eq!(BufReader::new(holder.child().stdout.take().unwrap()).lines().next().unwrap().unwrap(), "held");
    holder.kill();
    // The bound allows one second for the holder's last call, which a busy machine may exceed.
    let slowness = started.elapsed().saturating_sub(Duration::from_secs(1));
    let free_at = Instant::now() + TTL + Duration::from_secs(4) + slowness;
    let early = run(&["true"]).output().unwrap();
    assert!(early.status.code() == Some(75) || started.elapsed() > TTL, "{early:?}");
    std::thread::sleep(free_at.saturating_duration_since(Instant::now()));
    let late = run(&["true"]).output().unwrap();
    assert!(late.status.success(), "{late:?}");
}

#[test]
fn a_fresh_try_follows_a_killed_holder_on_kubernetes() {
    let cluster = Kubernetes::start();
    let (url, _) = cluster.deploy("locks", include_str!("../../docs/deploy/kubernetes-role.yaml"));
    a_fresh_try_follows_a_killed_holder(&url);
}

#[test]
fn a_fresh_try_follows_a_killed_holder_on_s3() {
    let server = Minio::start();
    a_fresh_try_follows_a_killed_holder(&format!("{}&connect_timeout=30s", server.url("app")));
}
