//! Failures and maintenance of three servers, with the default TTL and timeouts.

use lock_core::ErrorKind;
use lock_testkit::fixture::secs;
use lock_testkit::{Cluster as _, Maintenance, Nats, Server as _, wait_until};

use crate::backup::Backup;
use crate::fixture::{connect, cycle, init, open, registry};

/// Runs the operation while locks are in use. It gets the index of the leader, to which every client connects first.
async fn survives(operation: impl FnOnce(&mut Nats, usize) + Send) {
    let mut cluster = Nats::start(3);
    init(&cluster.url("locks")).await;
    let leader = cluster.leader();
    let mut endpoints = cluster.endpoints();
    endpoints.rotate_left(leader);
    let url = format!("nats://{}/locks?durable=true", endpoints.join(","));
    Maintenance::new(cluster.ports()).ttl(secs(30)).run(|| open(&url), || operation(&mut cluster, leader)).await;
}

fn await_successor(cluster: &Nats, leader: usize) {
    wait_until("another leader", || cluster.leader() != leader);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn restored_backup_starts_a_new_realm() {
    let cluster = Nats::start(3);
    let url = cluster.create_bucket("locks");
    cycle(&connect(&url).await, "job").await;
    let backup = Backup::take(&cluster).await;
    let lost = cycle(&connect(&url).await, "job").await;

    cluster.request("$JS.API.STREAM.DELETE.KV_locks", "");
    backup.restore(&cluster).await;
    let repeated = cycle(&connect(&url).await, "job").await;
    assert_ne!(repeated.realm(), lost.realm(), "{repeated} follows {lost}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn init_outlasts_a_cluster_that_is_starting() {
    let mut cluster = Nats::start(3);
    cluster.crash();
    let url = cluster.url("locks").parse().unwrap();
    let init = tokio::spawn(async move { registry().init(&url).await });
    cluster.start_all();
    init.await.unwrap().unwrap();
    let info = cluster.request("$JS.API.STREAM.INFO.KV_locks", "");
    assert!(info.contains(r#""num_replicas":3"#), "{info}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn init_names_the_remedy_if_the_third_server_never_comes() {
    let cluster = Nats::start(2);
    let error = registry().init(&cluster.url("locks").parse().unwrap()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    assert!(error.to_string().contains("start three servers"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_killed_leader() {
    survives(|cluster, leader| {
        cluster.kill(leader);
        await_successor(cluster, leader);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_frozen_leader_and_its_return() {
    survives(|cluster, leader| {
        cluster.pause_one(leader);
        await_successor(cluster, leader);
        cluster.resume_one(leader);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_an_isolated_leader() {
    survives(|cluster, leader| {
        cluster.isolate(leader);
        await_successor(cluster, leader);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_restart_of_all_servers() {
    survives(|cluster, _| cluster.restart()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_rolling_restart() {
    survives(|cluster, _| {
        for index in 0..3 {
            cluster.drain(index);
            cluster.start_all();
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_step_down() {
    survives(|cluster, leader| {
        cluster.request("$JS.API.STREAM.LEADER.STEPDOWN.KV_locks", "");
        await_successor(cluster, leader);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_a_change_of_the_replica_count() {
    survives(|cluster, _| {
        let info =
            || serde_json::from_str::<serde_json::Value>(&cluster.request("$JS.API.STREAM.INFO.KV_locks", "")).unwrap();
        for replicas in [1, 3] {
            let mut config = info()["config"].take();
            config["num_replicas"] = replicas.into();
            cluster.request("$JS.API.STREAM.UPDATE.KV_locks", &config.to_string());
            wait_until("the new followers", || {
                info()["cluster"]["replicas"].as_array().map_or(0, Vec::len) == replicas - 1
            });
        }
    })
    .await;
}
