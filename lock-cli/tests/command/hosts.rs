//! Two hosts share jobs and elections through each store.

use lock_testkit::RedisServer;
use lock_testkit::fixture::{unique_etcd_url, unique_mariadb_url, unique_postgres_url, unique_zookeeper_url};
use rustix::process::Signal;

use crate::command::sandbox::{Sandbox, is_running, with_long_timeouts};

/// A script that counts its starts and then runs until it is stopped.
const LEAD: &str = "echo $$ >> terms; exec sleep 600";

/// A job that several hosts start at about the same time runs once, even after its process has exited.
fn runs_a_job_once(url: &str) {
    let hosts = [Sandbox::at(url.to_owned()), Sandbox::at(url.to_owned())];
    let start = |host: &Sandbox| host.run(&["--try", "--hold-at-least", "23h", "nightly"], "echo ran >> log");
    let first = start(&hosts[0]);
    let second = start(&hosts[1]);
    let ends = [first.end(), second.end(), start(&hosts[0]).end(), start(&hosts[1]).end()];
    let mut codes = ends.each_ref().map(|end| end.code.unwrap());
    codes.sort_unstable();
    assert_eq!(codes, [0, 75, 75, 75], "{ends:?}");
    assert_eq!(hosts.map(|host| host.read("log")).concat(), "ran\n", "{ends:?}");
}

/// A candidate on another host takes over from a killed leader.
fn replaces_a_killed_leader(url: &str) {
    let hosts = [Sandbox::at(url.to_owned()), Sandbox::at(url.to_owned())];
    let campaign = |host: &Sandbox| host.elect(&["--ttl", "6s", "scheduler"], LEAD);
    let leader = campaign(&hosts[0]);
    let command = hosts[0].line("terms").parse().unwrap();
    let _candidate = campaign(&hosts[1]);
    leader.signal(Signal::KILL);
    hosts[1].line("terms");
    assert!(!is_running(command), "the old leader is still running");
}

fn check(url: &str) {
    runs_a_job_once(url);
    replaces_a_killed_leader(url);
}

#[test]
#[ignore = "full tier"]
fn hosts_share_jobs_and_leaders_in_a_file() {
    let directory = tempfile::tempdir().unwrap();
    check(&format!("sqlite:{}", directory.path().join("locks.db").display()));
}

#[test]
fn hosts_share_jobs_and_leaders_in_redis() {
    let redis = RedisServer::start(&[]);
    check(&with_long_timeouts(redis.url()));
}

#[test]
#[ignore = "full tier"]
fn hosts_share_jobs_and_leaders_in_etcd() {
    check(&with_long_timeouts(unique_etcd_url()));
}

#[test]
#[cfg(feature = "consul")]
#[ignore = "full tier"]
fn hosts_share_jobs_and_leaders_in_consul() {
    let consul = lock_testkit::Consul::start(1);
    check(&format!("consul://{}/app?connect_timeout=30s&response_timeout=30s", consul.endpoints().join(",")));
}

/// Like `check`, but creates the tables first.
fn check_tables(url: &str) {
    let init = Sandbox::at(url.to_owned()).exec(&["init"]);
    assert_eq!(init.code, Some(0), "{init:?}");
    check(url);
}

#[test]
#[ignore = "full tier"]
fn hosts_share_jobs_and_leaders_in_postgres() {
    check_tables(&with_long_timeouts(unique_postgres_url()));
}

#[test]
#[ignore = "full tier"]
fn hosts_share_jobs_and_leaders_in_mysql() {
    check_tables(&with_long_timeouts(unique_mariadb_url()));
}

#[test]
#[ignore = "full tier"]
fn hosts_share_jobs_and_leaders_in_zookeeper() {
    check(&format!("{}?tick=500ms", unique_zookeeper_url()));
}
