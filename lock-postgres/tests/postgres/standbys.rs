//! Standby detection, and the guarantees for a role that cannot see standbys.

use std::process::Stdio;

use lock_core::{Claim, LockStore as _};
use lock_testkit::{PostgresServer, Process, equal, eventually};

use crate::fixture::{LONG_TTL, as_app, grant, name, open, refusal, server_with_app, warnings};

async fn until_streaming(primary: &PostgresServer, count: &str) {
    eventually("the standbys", async || {
        equal(primary.psql("select count(*) from pg_stat_replication where state = 'streaming'"), count)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_must_wait_for_every_standby() {
    let primary = server_with_app(&[]).await;
    let _a = PostgresServer::standby_of(&primary, &["cluster_name=a"]);
    let mut b = PostgresServer::standby_of(&primary, &["cluster_name=b"]);
    until_streaming(&primary, "2").await;
    let url = primary.url();
    for setting in ["ANY 1 (a, b)", "ANY 1 (*)", "FIRST 1 (a, b)", "a"] {
        primary.set("synchronous_standby_names", setting);
        assert!(refusal(&url).await.is_some(), "{setting}");
    }
    for setting in ["ANY 2 (a, b)", "2 (*)"] {
        primary.set("synchronous_standby_names", setting);
        let waited_for = "select count(*) from pg_stat_replication where sync_state in ('sync', 'quorum')";
        eventually("two synchronous standbys", async || equal(primary.psql(waited_for), "2")).await;
        assert_eq!(refusal(&url).await, None, "{setting}");
    }
    assert!(refusal(&as_app(&url)).await.is_some());
    let found = warnings(&*open(&as_app(&url)).await).await;
    assert!(found[0].text.contains("pg_read_all_stats"), "{found:?}");
    primary.psql("grant pg_read_all_stats to app");
    assert_eq!(refusal(&as_app(&url)).await, None);

    primary.set("synchronous_standby_names", "*");
    b.kill();
    until_streaming(&primary, "1").await;
    assert_eq!(refusal(&url).await, None, "the operator has retired b");
    primary.set("synchronous_standby_names", "FIRST 1 (a, b)");
    assert!(refusal(&url).await.is_some(), "b is named");
    primary.set("synchronous_standby_names", "a");
    primary.psql("select pg_create_physical_replication_slot('b')");
    assert!(refusal(&url).await.is_some(), "b has a slot");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_or_a_logical_consumer_is_not_a_standby() {
    let server = server_with_app(&["wal_level=logical"]).await;
    let folder = tempfile::tempdir().unwrap();
    server.psql("select pg_create_logical_replication_slot('changes', 'test_decoding')");
    let mut backup = server.client("pg_basebackup");
    backup.args(["-c", "fast", "--max-rate", "32k", "-d", "application_name=nightly", "-D"]).arg(folder.path());
    let mut consumer = server.client("pg_recvlogical");
    consumer.args(["-d", "postgres", "--slot", "changes", "--start", "--no-loop", "-s", "1", "-F", "1", "-f", "-"]);
    let _readers =
        [backup, consumer].map(|mut command| Process::start(command.stdout(Stdio::null()).stderr(Stdio::null())));
    let active = "select count(*) from pg_stat_replication where state <> 'startup'";
    eventually("the backup, its WAL stream and the consumer", async || equal(server.psql(active), "3")).await;
    for url in [server.url(), as_app(&server.url())] {
        assert_eq!(refusal(&url).await, None, "{url}");
    }
    assert_eq!(server.psql("select standby_seen is null from leasehold_meta"), "t");

    server.set("synchronous_standby_names", "pg_recvlogical");
    let candidates = "select count(*) from pg_stat_replication where sync_state <> 'async'";
    eventually("a synchronous consumer", async || equal(server.psql(candidates), "1")).await;
    assert!(refusal(&server.url()).await.is_some(), "the consumer confirms commits in place of a standby");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_probe_adds_no_guarantee_and_allows_locking() {
    let server = server_with_app(&[]).await;
    let url = as_app(&server.url());
    let signs = [
        ("update leasehold_meta set standby_seen = now()", "update leasehold_meta set standby_seen = null"),
        ("create role feeds login replication", "drop role feeds"),
        ("select pg_create_physical_replication_slot('away')", "select pg_drop_replication_slot('away')"),
    ];
    let realm = open(&url).await.realm();
    for (probe, is_needed) in [
        ("execute on function pg_current_wal_lsn()", true),
        ("execute on function pg_walfile_name(pg_lsn)", true),
        ("select on pg_stat_replication", true),
        ("select on pg_replication_slots", true),
        ("select on pg_stat_progress_basebackup", true),
        ("select on pg_roles", true),
        ("select on pg_db_role_setting", false),
        ("select on pg_default_acl", false),
        ("execute on function pg_control_system()", false),
    ] {
        server.psql(&format!("revoke {probe} from public"));
        let store = open(&url).await;
        assert_eq!(grant(&*store, &Claim::new(name(probe), LONG_TTL)).await.realm(), &realm, "{probe}");
        store.diagnose().await.unwrap();
        assert_eq!(refusal(&url).await.is_some(), is_needed, "{probe}");
        assert_eq!(refusal(&format!("{url}?failover=none")).await, None, "{probe}");
        for (add, remove) in signs {
            server.psql(add);
            assert!(refusal(&url).await.is_some(), "{probe}, {add}");
            server.psql(remove);
        }
        server.psql(&format!("grant {probe} to public"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declared_synchronous_failover_needs_stats_privilege() {
    let server = server_with_app(&[]).await;
    let url = format!("{}?failover=synchronous", as_app(&server.url()));
    assert_eq!(refusal(&url).await, None, "the storage replicates");
    server.set("synchronous_standby_names", "absent");
    assert!(refusal(&url).await.is_some_and(|reason| reason.contains("pg_read_all_stats")));
    server.psql("set synchronous_commit = local; grant pg_read_all_stats to app");
    assert_eq!(refusal(&url).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn privileged_standby_evidence_is_recorded_for_all_roles() {
    let server = server_with_app(&[]).await;
    let url = as_app(&server.url());
    server.set("primary_conninfo", "application_name=former");
    assert!(refusal(&server.url()).await.is_some());
    assert!(refusal(&url).await.is_some(), "after a privileged connection");
    server.psql("update leasehold_meta set standby_seen = null");
    crate::fixture::init(&server.url()).await.unwrap();
    assert!(refusal(&url).await.is_some(), "after init");
}
