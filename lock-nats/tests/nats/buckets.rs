//! A bucket's settings and life cycle.

use std::time::Duration;

use lock_core::{Clock, Driver as _, ErrorKind, Fault, Faults, Severity};
use lock_nats::NatsDriver;
use lock_testkit::fixture::{secs, start_waiting};
use lock_testkit::{Nats, Proxy, Release, Server as _, bounded, eventually};
use serde_json::{Value, json};

use crate::backup::Backup;
use crate::fixture::{DELETE, configure, connect, cycle, init, open, registry};

#[tokio::test]
async fn init_creates_the_bucket_once() {
    let mut server = Nats::start(1);
    let url = server.url("locks");
    let error = open(&url).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig);
    assert!(error.to_string().contains("leasehold init"), "{error}");

    init(&url).await;
    let first = cycle(&connect(&url).await, "job").await;
    server.restart();
    init(&url).await;
    assert!(cycle(&connect(&url).await, "job").await > first);
}

#[tokio::test(flavor = "multi_thread")]
async fn init_repeats_a_request_that_gets_no_answer() {
    let server = Nats::start(1);
    let proxy = Proxy::to(server.ports()[0]);
    proxy.hold_at("STREAM.INFO");
    // The second address is used only once the first has failed.
    let url = format!("nats://127.0.0.1:{},127.0.0.1:{}/locks?response_timeout=1s", proxy.port(), server.ports()[0]);
    registry().init(&url.parse().unwrap()).await.unwrap();
    cycle(&connect(&server.url("locks")).await, "job").await;
}

#[tokio::test]
async fn init_may_take_longer_than_one_call() {
    let server = Nats::start(1);
    let proxy = Proxy::to(server.ports()[0]);
    // Connecting and one request already take longer than the timeout.
    proxy.delay(secs(1) / 4);
    let url = format!("nats://127.0.0.1:{}/locks?response_timeout=1s", proxy.port());
    registry().init(&url.parse().unwrap()).await.unwrap();
    cycle(&connect(&server.url("locks")).await, "job").await;
}

#[tokio::test]
#[ignore = "full tier"]
async fn init_uses_a_long_response_timeout() {
    let server = Nats::start(1);
    let proxy = Proxy::to(server.ports()[0]);
    // An attempt then takes more than ten seconds.
    proxy.delay(Duration::from_millis(1_400));
    let url = format!("nats://127.0.0.1:{}/locks?connect_timeout=30s&response_timeout=30s", proxy.port());
    registry().init(&url.parse().unwrap()).await.unwrap();
    cycle(&connect(&server.url("locks")).await, "job").await;
}

#[tokio::test]
async fn lease_outlives_an_edit_between_restarts_and_doctor_predicts_the_realm() {
    let mut server = Nats::start(1);
    let url = server.create_bucket("locks");
    let guard = connect(&url).await.lock("job").acquire().await.unwrap();
    let before = open(&url).await.unwrap();
    let findings = before.diagnose().await.unwrap();
    let finding = findings.iter().find(|finding| finding.code == "creation-time").unwrap();

    server.restart();
    configure(&server, "UPDATE", json!({ "description": "edited" }));
    server.restart();

    let is_affected = Release::selected(&[Release::Nats210]).is_some();
    assert_eq!(open(&url).await.unwrap().realm() != before.realm(), is_affected);
    assert_eq!(finding.text.contains("upgrade to 2.15"), is_affected, "{finding}");
    guard.release().await.unwrap();
}

#[tokio::test]
async fn restored_backup_starts_a_new_realm() {
    let mut server = Nats::start(1);
    let url = server.url("locks");
    init(&url).await;
    cycle(&connect(&url).await, "job").await;
    // Until its first restart, an old server gives a backup the original creation time.
    server.restart();
    let backup = Backup::take(&server).await;
    let lost = cycle(&connect(&url).await, "job").await;

    server.request(DELETE, "");
    backup.restore(&server).await;
    let repeated = cycle(&connect(&url).await, "job").await;
    assert_ne!(repeated.realm(), lost.realm(), "{repeated} follows {lost}");
}

#[tokio::test]
async fn rewritten_realm_record_keeps_its_text() {
    for uses_init in [false, true] {
        let server = Nats::start(1);
        let url = server.url("locks");
        init(&url).await;
        server.request("$KV.locks.lh-realm", r#"{"leasehold":1,"realm":"nats:abc"}"#);
        if uses_init {
            init(&url).await;
        } else {
            open(&url).await.unwrap();
        }
        let info: Value = serde_json::from_str(&server.request("$JS.API.STREAM.INFO.KV_locks", "")).unwrap();
        assert_ne!(info["state"]["first_seq"], info["config"]["first_seq"], "the record was not rewritten");
        let created: jiff::Timestamp = info["created"].as_str().unwrap().parse().unwrap();
        assert_eq!(open(&url).await.unwrap().realm().to_string(), format!("nats:abc-{:x}", created.as_microsecond()));
    }
}

#[tokio::test]
async fn bucket_whose_first_message_is_the_realm_outlives_a_restart_once_it_was_opened() {
    let mut server = Nats::start(1);
    let url = server.url("locks");
    init(&url).await;
    server.request("$KV.locks.lh-realm", r#"{"leasehold":1,"realm":"nats:abc"}"#);
    let viewer = NatsDriver.open_existing(&url.parse().unwrap(), &registry(), &Clock::system()).await.unwrap();
    let is_at_risk = async || {
        let findings = viewer.diagnose().await.unwrap();
        findings.iter().any(|finding| finding.code == "version" && finding.severity == Severity::Warning)
    };
    assert_eq!(is_at_risk().await, Release::selected(&[Release::Nats210]).is_some());
    let guard = connect(&url).await.lock("job").acquire().await.unwrap();
    assert!(!is_at_risk().await);
    server.restart();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn purge_starts_a_new_realm_and_ends_the_leases() {
    let server = Nats::start(1);
    let url = server.create_bucket("locks");
    let old = connect(&url).await.lock("job").acquire().await.unwrap();
    server.request("$JS.API.STREAM.PURGE.KV_locks", "");
    assert_ne!(cycle(&connect(&url).await, "job").await.realm(), old.token_if_any().unwrap().realm());
    assert_eq!(old.release().await.unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test]
async fn bucket_that_can_drop_a_held_lock_is_refused() {
    let server = Nats::start(1);
    server.create_bucket("origin");
    let url = server.url("locks");
    for (config, word) in [
        (json!({ "mirror": { "name": "KV_origin" } }), "mirror"),
        (json!({ "sources": [{ "name": "KV_origin" }] }), "sources"),
        (json!({ "max_age": 3_600_000_000_000_u64 }), "max_age"),
        (json!({ "retention": "interest" }), "retention"),
        (json!({ "max_msgs": 100, "discard": "old" }), "discard"),
        (json!({ "subject_transform": { "src": "$KV.locks.>", "dest": "other.>" } }), "transform"),
    ] {
        configure(&server, "CREATE", config);
        for error in [open(&url).await.unwrap_err(), registry().init(&url.parse().unwrap()).await.unwrap_err()] {
            assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
            assert!(error.to_string().contains(word), "{error}");
        }
        server.request(DELETE, "");
    }
}

#[tokio::test]
async fn open_store_stops_granting_when_its_bucket_is_weakened() {
    let server = Nats::start(1);
    let locks = connect(&server.create_bucket("locks")).await;
    configure(&server, "UPDATE", json!({ "max_age": 3_600_000_000_000_u64 }));
    let error = locks.lock("first").try_acquire().await.unwrap_err();
    assert!(error.to_string().contains("max_age"), "{error}");

    server.request(DELETE, "");
    configure(&server, "CREATE", json!({ "storage": "memory" }));
    let error = locks.lock("second").try_acquire().await.unwrap_err();
    assert!(error.to_string().contains("was replaced"), "{error}");
}

#[tokio::test]
async fn guarantees_follow_the_settings_and_the_declaration() {
    let server = Nats::start(1);
    let declared = server.url("locks");
    let undeclared = declared.replace("?durable=true", "");
    for (config, url, survived, warning) in [
        (json!({}), &declared, Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]), None),
        (json!({}), &undeclared, Fault::Crash.into(), Some("durability")),
        (json!({ "storage": "memory" }), &declared, Faults::NONE, Some("storage")),
        (json!({ "persist_mode": "async" }), &declared, Faults::NONE, Some("persistence")),
    ] {
        // That version has no persist_mode.
        if warning == Some("persistence") && Release::selected(&[Release::Nats210]).is_some() {
            continue;
        }
        configure(&server, "CREATE", config);
        let store = open(url).await.unwrap();
        assert_eq!(store.guarantees().records_survive, survived, "{warning:?}");
        let findings = store.diagnose().await.unwrap();
        let found = findings.iter().find(|finding| finding.severity != Severity::Info);
        assert_eq!(found.map(|finding| finding.code), warning, "{findings:?}");
        assert_eq!(connect(url).await.for_correctness().is_ok(), warning.is_none());
        server.request(DELETE, "");
    }
}

#[tokio::test]
async fn prune_removes_only_free_names_and_tokens_keep_rising() {
    let server = Nats::start(1);
    let url = server.create_bucket("locks");
    let locks = connect(&url).await;
    let held = locks.lock("held").acquire().await.unwrap();
    let before = cycle(&locks, "free").await;
    assert_eq!(registry().prune(&url.parse().unwrap(), Some(secs(3600))).await.unwrap(), Some(0));
    assert_eq!(registry().prune(&url.parse().unwrap(), Some(Duration::ZERO)).await.unwrap(), Some(1));

    let keys = server.request("$JS.API.STREAM.INFO.KV_locks", r#"{"subjects_filter":">"}"#);
    assert!(keys.contains("locks.held") && !keys.contains("locks.free"), "{keys}");
    assert!(cycle(&locks, "free").await > before);
    held.release().await.unwrap();
}

#[tokio::test]
async fn deleted_key_can_be_locked_again() {
    let server = Nats::start(1);
    let url = server.create_bucket("locks");
    let locks = connect(&url).await;
    let before = cycle(&locks, "job").await;
    let client = async_nats::connect(format!("127.0.0.1:{}", server.ports()[0])).await.unwrap();
    let mut headers = async_nats::HeaderMap::new();
    headers.insert("KV-Operation", "DEL");
    client.request_with_headers("$KV.locks.job", headers, "".into()).await.unwrap();
    assert!(cycle(&locks, "job").await > before);
}

#[tokio::test]
async fn first_waiter_subscribes_to_the_name() {
    let server = Nats::start(1);
    let guard = connect(&server.create_bucket("locks")).await.lock("job").acquire().await.unwrap();
    let proxy = Proxy::to(server.ports()[0]);
    proxy.hold_at("SUB $KV.locks.job ");
    let waiter = start_waiting(&connect(&format!("nats://127.0.0.1:{}/locks", proxy.port())).await, "job").await;
    eventually("a subscription", async || proxy.is_holding()).await;
    proxy.forward();
    guard.release().await.unwrap();
    bounded("the grant", waiter).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn timeout_doubts_the_address_only_until_a_server_has_answered() {
    let server = Nats::start(1);
    let error_through = async |proxy: Proxy| {
        let url = format!("nats://127.0.0.1:{}/locks?connect_timeout=30s", proxy.port());
        registry().connect(url).await.unwrap_err().to_string()
    };
    let silent = Proxy::to(server.ports()[0]);
    silent.hold();
    let answering = Proxy::to(server.ports()[0]);
    answering.hold_at("STREAM.INFO");

    let (before_login, after_login) = tokio::join!(error_through(silent), error_through(answering));
    assert!(before_login.contains("is listening"), "{before_login}");
    assert!(after_login.ends_with("the bucket's replicas"), "{after_login}");
}
