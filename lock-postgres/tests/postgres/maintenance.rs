//! Routine operations while locks are in use.

use std::time::Duration;

use lock_core::LockStore as _;
use lock_testkit::{Maintenance, PostgresServer, Release, until};

use crate::fixture::{as_app, open, open_any, server_with_app, url_of_both};

/// The default timeouts, which the fixture would otherwise raise.
const TIMEOUTS: &str = "connect_timeout=2s&response_timeout=2s";

fn url(server: &PostgresServer) -> String {
    format!("{}?{TIMEOUTS}", as_app(&server.url()))
}

fn until_synchronous(primary: &PostgresServer) {
    until("a synchronous standby", || {
        (primary.psql("select sync_state from pg_stat_replication") == "sync").then_some(())
    });
}

async fn synchronous_pair() -> (PostgresServer, PostgresServer, String) {
    // The WAL is kept for the server that is stopped.
    let primary = server_with_app(&["wal_keep_size=64MB"]).await;
    primary.psql("grant pg_read_all_stats to app");
    let standby = PostgresServer::standby_of(&primary, &["wal_keep_size=64MB"]);
    for server in [&primary, &standby] {
        server.set("synchronous_standby_names", "*");
    }
    until_synchronous(&primary);
    let url = format!("{}?{TIMEOUTS}", url_of_both(&primary, &standby));
    (primary, standby, url)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_a_switchover_to_a_synchronous_standby() {
    let (mut old, new, url) = synchronous_pair().await;
    let scenario = Maintenance::new([old.port(), new.port()]);
    let switch = || {
        old.stop();
        new.promote();
        old.start_as_standby_of(&new);
        until_synchronous(&new);
    };
    scenario.run(|| open_any(&url), switch).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_a_switchover_that_leaves_the_old_primary_running() {
    let (old, new, url) = synchronous_pair().await;
    let switch = || {
        old.set("default_transaction_read_only", "on");
        new.set("synchronous_standby_names", "");
        new.promote();
    };
    Maintenance::new([old.port(), new.port()]).run(|| open_any(&url), switch).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_a_rolling_restart() {
    let (mut primary, mut standby, url) = synchronous_pair().await;
    let scenario = Maintenance::new([primary.port(), standby.port()]);
    let restart = || {
        standby.stop();
        standby.start_again();
        until_synchronous(&primary);
        primary.stop();
        primary.start_again();
        until_synchronous(&primary);
    };
    scenario.run(|| open_any(&url), restart).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_backups_and_vacuum_full() {
    let server = server_with_app(&[]).await;
    let (url, folder) = (url(&server), tempfile::tempdir().unwrap());
    let operations = || {
        let mut backup = server.client("pg_basebackup");
        assert!(
            backup.args(["-c", "fast", "--no-sync", "-r", "10M", "-D"]).arg(folder.path()).status().unwrap().success()
        );
        assert!(server.client("pg_dump").arg("postgres").output().unwrap().status.success());
        server.psql("vacuum full");
    };
    Maintenance::new([server.port()]).run(|| open_any(&url), operations).await;
    assert!(open(&url).await.facts().iter().all(lock_core::Fact::holds), "a backup is not a standby");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn locks_survive_pg_upgrade_in_a_new_realm() {
    let mut server = server_with_app(&[]).await;
    let url = url(&server);
    let before = open(&url).await.realm();
    let scenario = Maintenance::new([server.port()]).ttl(Duration::from_secs(60)).may_change_realm();
    scenario.run(|| open_any(&url), || server.upgrade_to(Release::Postgres18)).await;
    assert!(server.psql("show server_version").starts_with("18."));
    let after = open(&url).await.realm();
    assert_ne!(after, before);
    server.psql("revoke execute on function pg_control_system() from public");
    assert_eq!(open(&url).await.realm(), after);
}
