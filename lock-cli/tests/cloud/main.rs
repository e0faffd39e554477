//! The command on Kubernetes, MinIO and Azurite.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use lock_testkit::{Authority, Kubernetes, Minio, Process};

mod aws_credentials;
mod azure;
mod host;
mod kubeconfigs;
mod kubernetes_credentials;
mod kubernetes_proxy;
mod manifests;
mod privileges;
#[path = "../command/repeating.rs"]
mod repeating;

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
    let (url, _) = cluster.deploy("locks", host::ROLE);
    a_fresh_try_follows_a_killed_holder(&url);
}

#[test]
fn a_fresh_try_follows_a_killed_holder_on_s3() {
    let server = Minio::start();
    a_fresh_try_follows_a_killed_holder(&format!("{}&connect_timeout=30s", server.url("app")));
}

#[test]
fn repeat_runs_each_period_once_on_kubernetes() {
    let cluster = Kubernetes::start();
    repeating::check(&cluster.deploy("locks", host::ROLE).0);
}

#[test]
fn repeat_runs_each_period_once_on_s3() {
    let server = Minio::start();
    repeating::check(&server.url("app"));
}

#[test]
fn s3_uses_the_aws_variables_and_verifies_the_certificate() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    ours.sign("server", "IP:127.0.0.1");
    let server = Minio::start_with_tls(ours.file("server.pem").as_ref(), ours.file("server.key").as_ref());
    let (key_id, secret) = Minio::LOGIN.split_once(':').unwrap();
    let run = |authority: Option<&Authority>, secret: &str| {
        let ca = authority.map(|authority| format!("&ca={}", authority.file("ca.pem"))).unwrap_or_default();
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        command
            .env_clear()
            .envs([("HOME", "/nonexistent"), ("AWS_EC2_METADATA_DISABLED", "true")])
            .env("LEASEHOLD_STORE", format!("s3://locks/app?connect_timeout=30s&response_timeout=30s{ca}"));
        command.envs([("AWS_ACCESS_KEY_ID", key_id), ("AWS_SECRET_ACCESS_KEY", secret)]);
        command.env("AWS_ENDPOINT_URL", server.endpoint());
        let output = command.args(["run", "--try", "job", "--", "/bin/true"]).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    let (is_granted, errors) = run(Some(&ours), secret);
    assert!(is_granted, "{errors}");
    for (authority, secret, remedy) in
        [(Some(&theirs), secret, "ca="), (None, secret, "ca="), (Some(&ours), "mistyped", "access key")]
    {
        let (is_granted, errors) = run(authority, secret);
        assert!(!is_granted && errors.contains(remedy) && !errors.contains(secret), "{errors}");
    }
}
