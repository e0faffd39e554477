//! More waiting commands than a server with default settings has connections.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use lock_testkit::{MariaDb, PostgresServer, Process, until};

// The test servers raise these limits.
const POSTGRES_DEFAULT: &str = "max_connections=100";
const MARIADB_DEFAULT: &str = "--max-connections=151";

const WAITERS: usize = 200;
/// Longer than the default TTL, so that the holder depends on its renewals.
const HOLD_TIME: Duration = Duration::from_secs(35);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(600);

fn leasehold(url: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
    command.env("LEASEHOLD_STORE", url).stdin(Stdio::null());
    command
}

fn no_holder_loses_its_lease(url: &str) {
    assert!(leasehold(url).args(["init", "-q"]).status().unwrap().success());
    let directory = tempfile::tempdir().unwrap();
    let script = "touch started; while [ ! -e stop ]; do sleep 1; done";
    let mut holder =
        Process::start(leasehold(url).args(["run", "7", "--", "sh", "-c", script]).current_dir(&directory));
    until("the holder's command", || directory.path().join("started").exists().then_some(()));
    let start_waiter = |_| Process::start(leasehold(url).args(["run", "-q", "--wait", "20m", "7", "--", "true"]));
    let mut waiters: Vec<_> = (0..WAITERS).map(start_waiter).collect();
    std::thread::sleep(HOLD_TIME);
    for (number, waiter) in waiters.iter_mut().enumerate() {
        assert_eq!(waiter.try_wait(), None, "waiter {number} ended while the lock was held");
    }
    std::fs::write(directory.path().join("stop"), "").unwrap();
    assert_eq!(holder.wait().code(), Some(0));
    let released = Instant::now();
    while !waiters.is_empty() {
        assert!(released.elapsed() < DRAIN_TIMEOUT, "{} commands still wait", waiters.len());
        waiters.retain_mut(|waiter| waiter.try_wait().inspect(|status| assert_eq!(status.code(), Some(0))).is_none());
        std::thread::sleep(Duration::from_millis(100));
    }
    println!("{WAITERS} commands ran within {:?} of the release", released.elapsed());
}

#[test]
#[ignore = "full tier"]
fn postgres_holder_survives_200_waiting_commands() {
    no_holder_loses_its_lease(&PostgresServer::start(&[POSTGRES_DEFAULT]).url());
}

#[test]
#[ignore = "full tier"]
fn mysql_holder_survives_200_waiting_commands() {
    no_holder_loses_its_lease(&MariaDb::start(&[MARIADB_DEFAULT]).url());
}

#[test]
#[ignore = "full tier"]
fn postgres_advisory_holder_survives_200_waiting_commands() {
    let server = PostgresServer::start(&[POSTGRES_DEFAULT]);
    no_holder_loses_its_lease(&format!("{}?mode=advisory", server.url()));
}

#[test]
#[ignore = "full tier"]
fn mysql_advisory_holder_survives_200_waiting_commands() {
    let server = MariaDb::start(&[MARIADB_DEFAULT]);
    no_holder_loses_its_lease(&format!("{}?mode=advisory", server.url()));
}

#[test]
#[ignore = "full tier"]
#[cfg(feature = "consul")]
fn consul_holder_survives_200_waiting_commands() {
    let consul = lock_testkit::Consul::start(1);
    no_holder_loses_its_lease(&format!("consul://{}/app", consul.server(0).endpoint()));
}
