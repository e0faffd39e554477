//! An agent accepts 200 connections from one address, including those of abandoned blocking queries.

use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::kit::is_server_full;
use lock_core::{Attempt, Claim, LockStore as _, Locks};
use lock_testkit::fixture::create_ca;
use lock_testkit::{Consul, ConsulServer, equal, free_port, until, wait_until};

use crate::fixture::{locks, open, port, secs, shared_server, store, unique_name};
use crate::relay::Relay;

/// Number of open connections to this server, from this machine.
fn count_connections(server: &ConsulServer) -> usize {
    count_connections_to(port(&server.endpoint()))
}

fn count_connections_to(port: u16) -> usize {
    let connections = std::fs::read_to_string("/proc/net/tcp").unwrap();
    // The third field is the remote address, and the fourth the state: 01 is established.
    let is_open = |line: &&str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        fields[2].ends_with(&format!(":{port:04X}")) && fields[3] == "01"
    };
    connections.lines().filter(is_open).count()
}

/// Uses up the server's connections for this address.
fn fill(server: &ConsulServer) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    until("a refusal", || {
        connections.extend((0..50).map(|_| TcpStream::connect(server.endpoint()).unwrap()));
        server.http("GET", "/v1/status/leader", "").is_none_or(|(status, _)| status == 429).then_some(())
    });
    connections
}

/// The blocking queries at the server.
#[derive(Default)]
struct Queries {
    started: AtomicUsize,
    running: AtomicUsize,
    most: AtomicUsize,
}

fn count_queries() -> (Relay, Arc<Queries>) {
    let queries = Arc::new(Queries::default());
    let counted = queries.clone();
    let relay = Relay::to(shared_server().server(0), move |request| {
        if !request.line.contains("&wait=") {
            return request.forward();
        }
        counted.most.fetch_max(counted.running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        counted.started.fetch_add(1, Ordering::SeqCst);
        let response = request.forward();
        counted.running.fetch_sub(1, Ordering::SeqCst);
        response
    });
    (relay, queries)
}

#[tokio::test(flavor = "multi_thread")]
async fn observer_leaves_no_queries_behind() {
    let ((relay, queries), name) = (count_queries(), unique_name("observed"));
    let _guard = locks(shared_server().endpoints(), secs(60)).await.lock(&name).acquire().await.unwrap();
    let _observer = locks(vec![relay.endpoint], secs(60)).await.election(&name).observe().await.unwrap();
    until("four queries", || (queries.started.load(Ordering::SeqCst) >= 4).then_some(()));
    // On a busy machine, one query may outlast the observer's wait.
    assert!(queries.most.load(Ordering::SeqCst) <= 2, "{:?} queries at once", queries.most);
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_waits_share_a_few_queries() {
    let ((relay, queries), name) = (count_queries(), unique_name("impatient"));
    let _guard = locks(shared_server().endpoints(), secs(60)).await.lock(&name).acquire().await.unwrap();
    let (store, claim) = (store(vec![relay.endpoint]).await, Claim::new(name, secs(60)));
    let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("the lock was granted twice") };
    for _ in 0..3 {
        join_all((0..20).map(|_| tokio::time::timeout(Duration::from_millis(300), store.wait(&claim, &held)))).await;
    }
    until("a query", || (queries.started.load(Ordering::SeqCst) > 0).then_some(()));
    assert!(queries.most.load(Ordering::SeqCst) <= 8, "{:?} queries at once", queries.most);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn holder_renews_and_releases_when_the_connection_limit_is_reached() {
    let consul = Consul::start(1);
    let server = consul.server(0);
    let guard = locks(consul.endpoints(), secs(24)).await.lock("job").acquire().await.unwrap();
    until("the closing of idle connections", || (count_connections(server) <= 1).then_some(()));
    let _others = fill(server);
    assert_eq!(guard.validity().renewed().await, Ok(()));
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_connection_is_enough_to_acquire_renew_and_release() {
    let consul = Consul::start(1);
    let locks = locks(consul.endpoints(), secs(30)).await;
    let mut others = fill(consul.server(0));
    let guard = locks.lock("job").acquire().await.unwrap();
    let take_free_places = async {
        loop {
            others.push(TcpStream::connect(consul.server(0).endpoint()).unwrap());
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let validity = guard.validity();
    tokio::select! {
        renewed = validity.renewed() => assert_eq!(renewed, Ok(())),
        () = take_free_places => {}
    }
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_calls_share_a_connection_to_a_full_agent() {
    let consul = Consul::start(1);
    let locks = locks(consul.endpoints(), secs(30)).await;
    let _others = fill(consul.server(0));
    let cycle = async |name| locks.lock(name).try_acquire().await?.unwrap().release().await;
    for result in join_all(["a", "b", "c", "d"].map(cycle)).await {
        result.unwrap();
    }
}

/// A full agent can apply a request that arrives with the end of the handshake, and still refuse the connection.
#[tokio::test(flavor = "multi_thread")]
async fn releases_over_tls_are_confirmed_at_a_full_agent() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    create_ca(dir.path(), "ca", "IP:127.0.0.1", &["server"]);
    let ca = dir.path().join("ca").display().to_string();
    let settings =
        format!(r#""tls": {{ "https": {{ "cert_file": "{ca}-server.pem", "key_file": "{ca}-server.key" }} }},"#);
    let consul = Consul::start_with_tls(port, &settings);
    let url = format!("consuls://127.0.0.1:{port}/app?ca={ca}.pem&response_timeout=10s&connect_timeout=10s");
    // A renewal of this many locks would open more connections.
    let locks = Locks::builder_of(open(&url).await.unwrap()).ttl(secs(3600)).build();
    let mut guards = Vec::new();
    for name in 0..300 {
        guards.push(locks.lock(name.to_string()).acquire().await.unwrap());
    }
    wait_until("only the connection for renewals", || equal(count_connections_to(port), 1));
    let _others = fill(consul.server(0));
    for guard in guards {
        guard.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_agent_is_reported_as_full() {
    let consul = Consul::start(1);
    let _others = fill(consul.server(0));
    // The agent's reply races the request.
    for _ in 0..10 {
        let error = open(&format!("consul://{}", consul.server(0).endpoint())).await.err().unwrap();
        assert!(is_server_full(&error), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_are_closed() {
    let consul = Consul::start(1);
    let store = store(consul.endpoints()).await;
    let claims: Vec<_> = (0..20).map(|_| Claim::new(unique_name("burst"), secs(60))).collect();
    let attempts = join_all(claims.iter().map(|claim| store.request(claim))).await;
    assert!(attempts.iter().all(|attempt| matches!(attempt, Ok(Attempt::Granted(_)))));
    assert!(count_connections(consul.server(0)) > 1);
    wait_until("only the connection for renewals", || equal(count_connections(consul.server(0)), 1));
    for claim in &claims {
        store.release(claim, Duration::ZERO).await.unwrap();
    }
    wait_until("the closing of all connections", || equal(count_connections(consul.server(0)), 0));
}
