//! The servers that the tests of one program share.
//!
//! Each starts on first use, and is killed and its data removed when the program exits. A test keeps its data apart with
//! a unique URL, table or lock name, and injects network faults with its own [`Proxy`](crate::Proxy). A test that
//! crashes, pauses or reconfigures a server, or reads its counters, starts a dedicated one.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;

use crate::consul::Consul;
use crate::etcd::Etcd;
use crate::mariadb::MariaDb;
use crate::postgres::PostgresServer;
use crate::zookeeper::ZooKeeper;

/// Returns this program's shared PostgreSQL server.
pub fn shared_postgres() -> Arc<PostgresServer> {
    static SERVER: OnceLock<Arc<PostgresServer>> = OnceLock::new();
    get_or_start(&SERVER, || Arc::new(PostgresServer::start(&[]))).clone()
}

/// Returns this program's shared MariaDB server.
pub fn shared_mariadb() -> Arc<MariaDb> {
    static SERVER: OnceLock<Arc<MariaDb>> = OnceLock::new();
    get_or_start(&SERVER, || Arc::new(MariaDb::start(&[]))).clone()
}

/// Returns this program's shared etcd, which has one member.
pub fn shared_etcd() -> &'static Etcd {
    static SERVER: OnceLock<Etcd> = OnceLock::new();
    get_or_start(&SERVER, || Etcd::start(1))
}

/// Returns this program's shared ZooKeeper, which has one server.
pub fn shared_zookeeper() -> &'static ZooKeeper {
    static SERVER: OnceLock<ZooKeeper> = OnceLock::new();
    get_or_start(&SERVER, || ZooKeeper::start(1))
}

/// Returns this program's shared Consul, which has one server.
pub fn shared_consul() -> &'static Consul {
    static SERVER: OnceLock<Consul> = OnceLock::new();
    get_or_start(&SERVER, || Consul::start(1))
}

/// Creates a database on the shared PostgreSQL server, and returns its URL.
pub fn unique_postgres_url() -> String {
    let server = shared_postgres();
    let database = unique_namespace();
    server.psql(&format!("create database {database}"));
    format!("postgres://postgres@127.0.0.1:{}/{database}", server.port())
}

/// Creates a database on the shared MariaDB server, and returns its URL.
pub fn unique_mariadb_url() -> String {
    let server = shared_mariadb();
    let database = unique_namespace();
    server.sql(&format!("create database {database}"));
    format!("mysql://root@127.0.0.1:{}/{database}", server.port())
}

/// Returns the URL of an unused prefix on the shared etcd.
pub fn unique_etcd_url() -> String {
    format!("etcd://{}/{}", shared_etcd().endpoints()[0], unique_namespace())
}

/// Returns the URL of an unused prefix on the shared ZooKeeper. Like the others, it has no parameters.
pub fn unique_zookeeper_url() -> String {
    format!("zk://{}/{}", shared_zookeeper().endpoints()[0], unique_namespace())
}

/// Returns the URL of an unused prefix on the shared Consul.
pub fn unique_consul_url() -> String {
    format!("consul://{}/{}", shared_consul().endpoints()[0], unique_namespace())
}

/// Returns a name for a database or a prefix. All have the same length, so that none is a prefix of another.
fn unique_namespace() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("shared{:05}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Starts the server unless it runs. The static is never dropped; the server's `KillOnExit` guards end it.
fn get_or_start<S: Send + 'static>(server: &OnceLock<S>, start: fn() -> S) -> &S {
    // A new thread does not inherit the release or the disk that the first caller may have selected.
    server.get_or_init(|| thread::spawn(start).join().unwrap_or_else(|panic| resume_unwind(panic)))
}
