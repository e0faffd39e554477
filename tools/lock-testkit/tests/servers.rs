//! Shared servers, and servers that are copied from a template.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, thread};

use lock_testkit::fixture::{shared_etcd, shared_mariadb, shared_postgres, shared_zookeeper};
use lock_testkit::{PostgresServer, Server, equal, wait_until};

/// Makes this program act as the child of `shared_servers_and_their_data_end_with_the_program`.
const CHILD_VARIABLE: &str = "LEASEHOLD_TEST_SHARED_SERVERS";

#[test]
fn postgres_copies_are_distinct_clusters() {
    let identifier = |server: &PostgresServer| server.psql("select system_identifier from pg_control_system()");
    let mut first = PostgresServer::start(&[]);
    let second = PostgresServer::start(&[]);
    let before = identifier(&first);
    assert_ne!(before, identifier(&second));

    // Recovery and replication both check the identifier in the WAL.
    first.psql("create table kept as select 7 as number");
    first.restart();
    let standby = PostgresServer::standby_of(&first, &[]);
    assert_eq!(identifier(&standby), before);
    assert_eq!(standby.psql("select number from kept"), "7");
}

#[test]
fn shared_server_outlives_the_thread_that_started_it() {
    thread::spawn(|| shared_postgres().psql("create table kept as select 7 as number")).join().unwrap();
    assert_eq!(shared_postgres().psql("select number from kept"), "7");
}

#[test]
fn shared_servers_and_their_data_end_with_the_program() {
    if env::var_os(CHILD_VARIABLE).is_some() {
        return start_and_report_shared_servers();
    }
    let temporary = tempfile::tempdir().unwrap();
    // The SQL servers run as another user.
    fs::set_permissions(temporary.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", "shared_servers_and_their_data_end_with_the_program", "--nocapture"]);
    let output = child.env(CHILD_VARIABLE, "1").env("TMPDIR", temporary.path()).output().unwrap();
    let report = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{report}");

    let ports: Vec<_> = report.lines().filter_map(|line| line.strip_prefix("port ")).collect();
    let directories: Vec<_> = report.lines().filter_map(|line| line.strip_prefix("data ")).collect();
    assert_eq!((ports.len(), directories.len()), (4, 2), "{report}");
    for port in ports {
        wait_until("the server to end", || TcpStream::connect(format!("127.0.0.1:{port}")).is_err());
    }
    for directory in directories {
        wait_until("the removal of an SQL server's data", || !PathBuf::from(directory).exists());
    }
    wait_until("the removal of the other data", || equal(fs::read_dir(temporary.path()).unwrap().count(), 0));
}

fn start_and_report_shared_servers() {
    let postgres = shared_postgres();
    let mariadb = shared_mariadb();
    for port in [postgres.port(), mariadb.port(), shared_etcd().ports()[0], shared_zookeeper().ports()[0]] {
        eprintln!("port {port}");
    }
    // These may be in memory, outside the temporary directory.
    eprintln!("data {}", postgres.psql("show data_directory"));
    eprintln!("data {}", mariadb.sql("select @@datadir"));
}
