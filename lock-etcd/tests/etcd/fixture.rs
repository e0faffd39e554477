//! Test fixtures: a shared server, stores, and `etcdctl` helpers.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, Locks};
use lock_etcd::{EtcdConfig, EtcdStore};
pub(crate) use lock_testkit::fixture::{secs, shared_etcd as shared_server, start_waiting, unique_name};
use lock_testkit::{Etcd, WAIT_TIMEOUT};

pub(crate) async fn store(endpoints: Vec<String>) -> Arc<EtcdStore> {
    // Fail over quickly between members, but give a single member time.
    let timeout = Duration::from_millis(if endpoints.len() > 1 { 400 } else { 1_000 });
    store_with(EtcdConfig::new(endpoints), timeout, &Clock::system()).await
}

/// A store whose timeout is so long that it never repeats a call, even on a busy machine.
pub(crate) async fn non_retrying_store(endpoints: Vec<String>) -> Arc<EtcdStore> {
    store_with(EtcdConfig::new(endpoints), WAIT_TIMEOUT, &Clock::system()).await
}

pub(crate) async fn non_retrying_store_in(prefix: &str, endpoints: Vec<String>, clock: &Clock) -> Arc<EtcdStore> {
    let mut config = EtcdConfig::new(endpoints).prefix(prefix);
    config.connect_timeout = WAIT_TIMEOUT;
    store_with(config, WAIT_TIMEOUT, clock).await
}

/// Locks whose engine waits for each call as long as a [`non_retrying_store`] does.
pub(crate) fn non_retrying_locks(store: &Arc<EtcdStore>, ttl: Duration) -> Locks {
    Locks::builder_of(store.clone()).ttl(ttl).call_timeout(WAIT_TIMEOUT).build()
}

async fn store_with(mut config: EtcdConfig, timeout: Duration, clock: &Clock) -> Arc<EtcdStore> {
    config.response_timeout = timeout;
    Arc::new(EtcdStore::connect(config, clock).await.unwrap())
}

pub(crate) fn locks_on(store: &Arc<EtcdStore>, ttl: Duration) -> Locks {
    Locks::builder_of(store.clone()).ttl(ttl).build()
}

pub(crate) async fn locks(endpoints: Vec<String>, ttl: Duration) -> Locks {
    locks_on(&store(endpoints).await, ttl)
}

/// Starts a new Raft term, by transferring the leadership to the next member.
pub(crate) fn elect(etcd: &Etcd) {
    etcd.move_leader((etcd.leader() + 1) % etcd.endpoints().len());
}

/// Runs `etcdctl` with these space-separated arguments, and returns its output.
pub(crate) fn ctl(etcd: &Etcd, line: &str) -> String {
    let output = etcd.etcdctl().args(line.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The keys of a lock, as any client of etcd sees them.
pub(crate) fn keys(etcd: &Etcd, name: &str) -> Vec<String> {
    let output = etcd.etcdctl().args(["get", "--prefix", "--keys-only"]).arg(format!("{name}/")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = String::from_utf8(output.stdout).unwrap();
    lines.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// The etcd lease of a lock's only key, in hex.
pub(crate) fn lease_of(etcd: &Etcd, name: &str) -> String {
    let output = etcd.etcdctl().args(["get", "--prefix", "-w", "json"]).arg(format!("{name}/")).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let (_, lease) = text.split_once("\"lease\":").unwrap();
    let lease: i64 = lease.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap();
    format!("{lease:x}")
}
