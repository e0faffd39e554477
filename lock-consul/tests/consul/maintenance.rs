//! Routine maintenance on three servers. The lock-delay is off, so that it cannot mask a session that ends early.

use lock_testkit::{Consul, Maintenance};

use crate::fixture::{open, port, secs, unique_name, wait_for_removal};

/// Runs the scenario with clients that know these agents, and use the first while it answers.
async fn during(what: &str, endpoints: Vec<String>, operation: impl FnOnce() + Send) {
    println!("{what}");
    let url = format!("consul://{}/{}?lock_delay=0s", endpoints.join(","), unique_name("maintenance"));
    Maintenance::new(endpoints.iter().map(|endpoint| port(endpoint))).ttl(secs(30)).run(|| open(&url), operation).await;
}

fn leader_first(consul: &Consul) -> (usize, Vec<String>) {
    let (leader, mut endpoints) = (consul.leader(), consul.endpoints());
    endpoints.rotate_left(leader);
    (leader, endpoints)
}

fn restart_each(consul: &mut Consul) {
    for index in 0..3 {
        consul.server_mut(index).stop();
        consul.start_all();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_elections_restarts_and_snapshots() {
    let mut consul = Consul::start(3);
    let (leader, endpoints) = leader_first(&consul);
    during("the leader steps down and keeps running", endpoints, || {
        consul.server(leader).process().pause();
        consul.leader_other_than(leader);
        consul.server(leader).process().resume();
        consul.start_all();
    })
    .await;
    during("rolling restart", consul.endpoints(), || restart_each(&mut consul)).await;
    let dir = tempfile::tempdir().unwrap();
    during("snapshot", consul.endpoints(), || {
        let saved = consul.command("snapshot").arg("save").arg(dir.path().join("backup.snap")).output().unwrap();
        assert!(saved.status.success(), "{saved:?}");
    })
    .await;
    let mut client = consul.start_client("client");
    during("restart of a client agent", vec![client.endpoint()], || {
        client.stop();
        wait_for_removal(consul.server(0), "client");
        client.start();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_the_removal_and_replacement_of_servers() {
    let mut consul = Consul::start(3);
    during("autopilot removes a crashed server", consul.endpoints(), || {
        consul.server_mut(0).kill();
        wait_for_removal(consul.server(1), "server0");
        consul.start_all();
    })
    .await;
    let (leader, endpoints) = leader_first(&consul);
    during("a server is added, and the leader transfers its leadership and leaves", endpoints, || {
        consul.add_server("added");
        consul.remove_server(leader);
        wait_for_removal(consul.server(0), &format!("server{leader}"));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_survive_rolling_restart_with_leave_on_terminate() {
    let mut consul = Consul::start_with(3, r#""leave_on_terminate": true,"#);
    during("rolling restart", consul.endpoints(), || {
        for index in 0..3 {
            consul.server_mut(index).stop();
            wait_for_removal(consul.server((index + 1) % 3), &format!("server{index}"));
            consul.start_all();
        }
    })
    .await;
}
