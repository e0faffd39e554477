//! Durability, outages and maintenance of one server.

use lock_core::{ErrorKind, Fault, Locks};
use lock_testkit::fixture::secs;
use lock_testkit::{Maintenance, MongoDb, Proxy, Release, Server as _, eventually, free_port};
use mongodb::bson::doc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::fixture::{
    FAIL_POINTS, LONG_TIMEOUTS, administer, assert_refused, connect, connections_to, cycle, open, registry,
    shared_server,
};

/// The write concerns with which the store takes and releases a lock, according to the server's profiler.
async fn write_concerns(server: &MongoDb, database: &str, locks: &Locks) -> String {
    let admin = server.url(database);
    administer(&admin, doc! { "profile": 2 }).await;
    cycle(locks, "profiled").await;
    let distinct = doc! { "distinct": "system.profile", "key": "command.writeConcern" };
    administer(&admin, distinct).await.get("values").unwrap().to_string()
}

#[tokio::test]
async fn writes_wait_for_the_journal_whatever_the_url_says() {
    let server = shared_server();
    let locks = connect(&format!("{}?w=0&journal=false&{LONG_TIMEOUTS}", server.url("concerns"))).await;
    assert_eq!(write_concerns(server, "concerns", &locks).await, r#"[{ "w": 1, "j": true }]"#);
    assert!(locks.guarantees().records_survive.contains(Fault::PowerLoss.into()));
}

#[tokio::test]
async fn held_lock_survives_a_crash() {
    let mut server = MongoDb::start(1);
    let url = format!("{}?{LONG_TIMEOUTS}", server.url("app"));
    let holder = connect(&url).await;
    let guard = holder.lock("report").ttl(secs(600)).acquire().await.unwrap();
    let before = guard.token_if_any().unwrap().clone();
    server.restart();

    let newcomer = connect(&url).await;
    assert!(newcomer.lock("report").try_acquire().await.unwrap().is_none());
    drop(guard);
    let after = cycle(&newcomer, "report").await;
    assert!(after > before, "{after} follows {before}");
}

#[tokio::test]
async fn missed_write_concern_grants_nothing_and_fails_a_connect() {
    let server = MongoDb::start_with(&FAIL_POINTS);
    let locks = connect(&server.url("app")).await;
    cycle(&locks, "report").await;
    let failure = doc! { "code": 64, "errmsg": "waiting for replication timed out" };
    let data = doc! { "failCommands": ["findAndModify"], "writeConcernError": failure };
    administer(&server.url("admin"), doc! { "configureFailPoint": "failCommand", "mode": "alwaysOn", "data": data })
        .await;
    let error = locks.lock("report").try_acquire().await.unwrap_err();
    assert!(error.is_retryable() && error.may_have_taken_effect(), "{error:?}");
    assert_refused(open(&server.url("app")).await, ErrorKind::Unavailable, "did not confirm a write");
}

#[tokio::test(flavor = "multi_thread")]
async fn timeout_does_not_doubt_the_address_of_a_server_that_has_answered() {
    let assert_hint = async |held_command, call_timeout, response_timeout| {
        let proxy = Proxy::to(shared_server().ports()[0]);
        proxy.hold_at(held_command);
        let url = format!(
            "mongodb://127.0.0.1:{}/silent?connect_timeout=60s&response_timeout={response_timeout}s",
            proxy.port()
        );
        let result = async {
            let locks = registry().connect(url).call_timeout(secs(call_timeout)).await?;
            locks.lock("unanswered").try_acquire().await
        };
        let text = assert_refused(result.await, ErrorKind::TimedOut, "load and disk").to_string();
        assert_eq!(text.matches("check").count(), 1, "{text}");
    };
    // The core's limit or the store's ends first, while connecting or in a later call.
    tokio::join!(
        assert_hint("buildInfo", 5, 60),
        assert_hint("buildInfo", 60, 5),
        assert_hint("unanswered", 5, 60),
        assert_hint("unanswered", 60, 5),
    );
}

#[tokio::test]
async fn wrong_address_gets_a_remedy() {
    let closed = format!("mongodb://127.0.0.1:{}/app", free_port());
    assert_refused(open(&closed).await, ErrorKind::Unavailable, "that the server is running");

    let proxy = Proxy::to(shared_server().ports()[0]);
    proxy.stall_new();
    let silent = format!("mongodb://127.0.0.1:{}/app?connect_timeout=1s", proxy.port());
    assert_refused(open(&silent).await, ErrorKind::Unavailable, "check the address");

    let other_set = format!("{}?replicaSet=other&{LONG_TIMEOUTS}", shared_server().url("app"));
    assert_refused(open(&other_set).await, ErrorKind::InvalidConfig, "correct replicaSet");
}

#[tokio::test]
async fn oversized_tls_file_is_refused_before_connecting() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(1024 * 1024 + 1).unwrap();
    for key in ["ca", "tlsCAFile", "certificate", "tlsCertificateKeyFile"] {
        let url = format!("{}?{key}={}", shared_server().url("app"), file.path().display());
        assert_refused(open(&url).await, ErrorKind::InvalidConfig, &format!("{key}: it exceeds the limit of 1024 KiB"));
    }
}

#[tokio::test]
#[ignore = "full tier"]
async fn engine_without_a_journal_is_refused() {
    // Later versions have such an engine only in the Enterprise edition.
    let server = Release::MongoDb50.select(|| MongoDb::start_with(&["--storageEngine", "ephemeralForTest"]));
    let url = format!("{}?{LONG_TIMEOUTS}", server.url("app"));
    assert_refused(open(&url).await, ErrorKind::InvalidConfig, "cannot keep locks");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn calls_that_are_dropped_on_a_frozen_server_leak_no_connection() {
    let server = MongoDb::start(1);
    let port = server.ports()[0];
    let locks = connect(&server.url("app")).await;
    server.pause();
    for round in 0..12 {
        let mut calls = JoinSet::new();
        for number in 0..20 {
            calls.spawn(timeout(secs(2), locks.lock(format!("name-{round}-{number}")).try_acquire()));
        }
        calls.join_all().await;
        // A full pool, its monitor, and those of two attempts to replace it.
        let count = connections_to(port);
        assert!(count <= 13, "{count} connections in round {round}");
    }
    server.resume();
    cycle(&locks, "afterwards").await;
    locks.close().await;
    drop(locks);
    eventually("no connection", async || lock_testkit::equal(connections_to(port), 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn running_client_follows_a_conversion_to_a_replica_set() {
    let mut server = MongoDb::start(1);
    let locks = connect(&server.url("app")).await;
    let before = cycle(&locks, "report").await;
    server.restart_with(&["--replSet", "test"]);
    server.initiate();
    assert!(cycle(&locks, "report").await > before);
    assert_eq!(write_concerns(&server, "app", &locks).await, r#"[{ "w": "majority", "j": true }]"#);

    // Alone, a member may have an outdated copy.
    server.restart_with(&[]);
    for _ in 0..3 {
        locks.lock("report").try_acquire().await.unwrap_err();
    }
    server.restart_with(&["--replSet", "test"]);
    cycle(&locks, "other").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_backup_a_compaction_and_a_restart() {
    let mut server = MongoDb::start(1);
    let url = server.url("app");
    let scenario = Maintenance::new(server.ports()).ttl(secs(30));
    let operation = || {
        server.command("admin", r#"{"fsync": 1, "lock": true}"#);
        server.command("admin", r#"{"fsyncUnlock": 1}"#);
        server.command("app", r#"{"compact": "leasehold"}"#);
        server.restart_with(&[]);
    };
    scenario.run(|| open(&url), operation).await;
}
