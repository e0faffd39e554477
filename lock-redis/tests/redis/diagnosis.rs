//! Faults that occur after a store is opened, and that its diagnosis finds.

use lock_core::{LockStore as _, Severity};
use lock_redis::{RedisConfig, RedisStore};
use lock_testkit::RedisCluster;

use crate::fixture::{open, server, warnings};

/// The severities and codes of the warnings and errors.
async fn found(store: &RedisStore) -> Vec<(Severity, &'static str)> {
    warnings(store).await.iter().map(|finding| (finding.severity, finding.code)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_weakened_after_opening_are_an_error() {
    let server = server();
    let store = open(&server.url()).await;
    assert_eq!(found(&store).await, []);
    server.cli(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    assert_eq!(found(&store).await, [(Severity::Warning, "maxmemory-policy"), (Severity::Error, "guarantees")]);
    server.cli(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    server.cli(&["CONFIG", "SET", "appendfsync", "everysec"]);
    assert_eq!(found(&store).await, [(Severity::Warning, "persistence"), (Severity::Error, "guarantees")]);
    // A newly opened store has the weaker guarantees from the start.
    assert_eq!(found(&*open(&server.url()).await).await, [(Severity::Warning, "persistence")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_loss_after_opening_is_an_error() {
    let server = server();
    let store = open(&server.url()).await;
    server.cli(&["FLUSHALL"]);
    assert_eq!(found(&store).await, [(Severity::Error, "realm")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diagnosis_of_an_unreachable_server_fails() {
    let server = server();
    let url = server.url() + "?connect_timeout=1s&response_timeout=1s";
    let store = RedisStore::connect(RedisConfig::from_url(&url.parse().unwrap()).unwrap()).await.unwrap();
    drop(server);
    assert!(store.diagnose().await.unwrap_err().is_retryable());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_cluster_node_has_separate_findings() {
    let cluster = RedisCluster::start(&[]);
    let findings = open(&cluster.url()).await.diagnose().await.unwrap();
    let servers = findings.iter().filter(|finding| finding.code == "server");
    assert_eq!(servers.clone().count(), 3, "{findings:?}");
    assert!(servers.clone().all(|finding| finding.severity == Severity::Info && finding.subject.is_some()));
}
