//! Servers that could take over: replicas and clusters.

use std::time::{Duration, Instant};

use lock_core::{Claim, ErrorKind, Fault, LockStore, Locks};
use lock_testkit::{MariaDb, WAIT_TIMEOUT, equal, eventually};

use crate::fixture::{LONG_TTL, codes, grant, init, is_safe, locks, name, open, try_open, warnings};

pub(crate) const LOGS: [&str; 2] = ["--log-bin=binlog", "--sync-binlog=1"];

/// Makes `replica` follow `primary` from the beginning of its log.
pub(crate) fn follow(replica: &MariaDb, primary: &MariaDb) {
    primary.sql("create or replace user copy@'127.0.0.1'; grant replication slave on *.* to copy@'127.0.0.1'");
    replica.sql(&format!(
        "change master to master_host = '127.0.0.1', master_port = {}, master_user = 'copy',
             master_log_file = 'binlog.000001', master_log_pos = 4;
         set global read_only = 1;
         start slave",
        primary.port()
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_to_lagging_replica_repeats_a_token() {
    let mut primary = MariaDb::start(&[&LOGS[..], &["--server-id=1"]].concat());
    init(&primary.url()).await.unwrap();
    assert!(is_safe(&*open(&primary.url()).await), "a standalone server was refused");
    let replica = MariaDb::start(&[&LOGS[..], &["--server-id=2"]].concat());
    follow(&replica, &primary);
    eventually("the replica's tables", async || {
        equal(replica.try_sql("select count(*) from leasehold_meta"), Ok("1".into()))
    })
    .await;

    let both = format!("mysql://root@127.0.0.1:{},127.0.0.1:{}/locks", primary.port(), replica.port());
    for url in [&primary.url(), &both] {
        let store = open(url).await;
        assert!(!store.guarantees().tokens_survive.unwrap().contains(Fault::FailOver.into()));
        assert_eq!(codes(&warnings(&*store).await), ["replica"]);
        let refused = Locks::builder_of(store).build().for_correctness().err().unwrap();
        assert!(refused.kind() == ErrorKind::TooWeak && refused.to_string().contains("fail-over"), "{refused}");
    }
    let alone = try_open(&replica.url()).await.err().unwrap();
    assert!(alone.kind() == ErrorKind::Unavailable && alone.to_string().contains("replica"), "{alone}");

    let near = open(&both).await;
    let claim = Claim::new(name("job"), LONG_TTL);
    grant(&*near, &claim).await;
    near.release(&claim, Duration::ZERO).await.unwrap();
    eventually("the replicated release", async || {
        equal(replica.sql("select count(*) from leasehold where state = 'free'"), "1")
    })
    .await;
    // The replica never receives the next grant.
    replica.sql("stop slave");
    let guard = locks(&near).lock("job").acquire().await.unwrap();
    primary.kill();
    replica.sql("reset slave all; set global read_only = 0");
    let new = grant(&*open(&both).await, &Claim::new(name("job"), LONG_TTL)).await;
    assert!(guard.is_valid(), "the old guard should still be valid");
    assert_eq!(Some(&new), guard.token_if_any(), "expected a duplicate token");
    // The old holder's process finds the new primary, and detects that its lease is lost.
    let started = Instant::now();
    while guard.is_valid() {
        assert!(guard.renew().await.is_err(), "a lost lease was renewed");
        assert!(started.elapsed() < WAIT_TIMEOUT, "the guard is still valid after the failover");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnected_replica_is_remembered_unless_declared() {
    let mut primary = MariaDb::start(&[&LOGS[..], &["--server-id=1"]].concat());
    init(&primary.url()).await.unwrap();
    let mut replica = MariaDb::start(&["--server-id=2"]);
    follow(&replica, &primary);
    eventually("the replica to connect", async || {
        equal(primary.sql("select count(*) from information_schema.processlist where command like 'Binlog Dump%'"), "1")
    })
    .await;
    assert!(!is_safe(&*open(&primary.url()).await), "failover guarantee despite a connected replica");
    replica.kill();
    // Remove the other evidence: a restart resets the counters.
    primary.restart();
    primary.sql("drop user copy@'127.0.0.1'");
    let found = warnings(&*open(&primary.url()).await).await;
    assert!(codes(&found) == ["replica"] && found[0].text.contains("seen before"), "{found:?}");
    for declared in ["none", "synchronous"] {
        assert!(is_safe(&*open(&format!("{}?failover={declared}", primary.url())).await), "{declared}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_replica_is_detected_but_backup_user_is_not() {
    let primary = MariaDb::start(&[&LOGS[..], &["--server-id=1"]].concat());
    let table = crate::fixture::Table::on(primary.into()).await;
    table.server.sql("create user backup; grant replication slave on *.* to backup");
    assert!(is_safe(&*open(&table.url_of("root", "")).await));
    let mut replica = MariaDb::start(&["--server-id=2"]);
    follow(&replica, &table.server);
    let connected = || table.server.sql("show status like 'slaves_connected'").ends_with('1');
    eventually("the replica to connect", async || connected()).await;
    replica.kill();
    table.server.sql("kill hard user copy@'127.0.0.1'");
    eventually("the replica to disconnect", async || !connected()).await;
    assert!(!is_safe(&*table.open().await));
}
