//! A process under heavy load must keep the locks that it holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Claim, Clock, LockStore, Locks, RenewalBatch, RenewalOutcome, Result, Space};
use lock_testkit::{Proxy, RedisCluster, RedisServer, WAIT_TIMEOUT, until};

use crate::fixture::{LONG_TTL, calls, grant, locks, name, open, proxy_url, server};

fn claims(count: usize) -> Vec<Claim> {
    (0..count).map(|number| Claim::new(name(&format!("job {number}")), LONG_TTL)).collect()
}

/// The number of scripts that reach the server while replies are held. It had run `before` scripts until then.
fn max_in_flight(server: &RedisServer, before: u64) -> u64 {
    until("a call in flight", || (calls(server, "evalsha") > before).then_some(()));
    // Gives the store time to exceed its limit.
    std::thread::sleep(Duration::from_secs(1));
    calls(server, "evalsha") - before
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn calls_in_flight_are_bounded() {
    let server = server();
    let proxy = Proxy::to(server.port());
    let store = open(&format!("{}?response_timeout=60s", proxy_url(&proxy))).await;
    let held = Claim::new(name("held"), LONG_TTL);
    grant(&store, &held).await;
    let renew = || async {
        let batch = RenewalBatch::new(&Clock::system(), [held.clone()]);
        store.renew(&batch).await.unwrap();
        let renewed = batch.iter().next().unwrap().outcome();
        assert!(matches!(renewed, Some(RenewalOutcome::HeldFor(_))), "{renewed:?}");
    };
    // This connects the background runtime.
    renew().await;
    let before = calls(&server, "evalsha");
    proxy.hold_replies();
    let all = claims(3_000);
    let requests = tokio::spawn({
        let (store, all) = (store.clone(), all.clone());
        async move { join_all(all.iter().map(|claim| store.request(claim))).await }
    });
    let most = max_in_flight(&server, before);
    assert!(most <= 8, "{most} calls are in flight");
    proxy.forward();
    let granted = |answer: &Result<Attempt>| matches!(answer, Ok(Attempt::Granted(_)));
    assert!(requests.await.unwrap().iter().all(granted));
    // The same for calls that are not batched.
    let before = calls(&server, "evalsha");
    proxy.hold_replies();
    let reads = tokio::spawn({
        let (store, all) = (store.clone(), all.clone());
        async move { join_all(all.iter().map(|claim| store.inspect(claim.name(), Space::Locks))).await }
    });
    let most = max_in_flight(&server, before);
    assert!(most <= 256, "{most} calls are in flight");
    proxy.forward();
    assert!(reads.await.unwrap().iter().all(|found| found.as_ref().is_ok_and(|holders| holders.len() == 1)));
    renew().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn withdrawals_are_batched() {
    const COUNT: usize = 300;
    let server = server();
    let store = open(&format!("{}?connect_timeout=300ms&response_timeout=300ms", server.url())).await;
    let locks = locks(&store);
    server.pause();
    let asked = join_all((0..COUNT).map(|number| locks.lock(format!("job {number}")).try_acquire())).await;
    assert!(asked.iter().all(|asked| asked.as_ref().is_err_and(|error| error.may_have_taken_effect())));
    server.resume();
    let marks = || server.cli(&["--scan", "--pattern", "*withdrawn*"]).lines().count();
    until("all tombstones", || (marks() == COUNT).then_some(()));
    assert!(calls(&server, "evalsha") < COUNT as u64 / 2, "{} calls", calls(&server, "evalsha"));
    tokio::time::timeout(WAIT_TIMEOUT, async {
        while !store.list(Space::Locks, None, 1).await.is_ok_and(|held| held.is_empty()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
    .expect("all locks should be withdrawn");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn concurrent_calls_share_one_failed_connect() {
    let mut server = server();
    let store = open(&format!("{}?connect_timeout=500ms&response_timeout=500ms", server.url())).await;
    grant(&store, &Claim::new(name("held"), LONG_TTL)).await;
    server.kill();
    // The port accepts connections and never answers.
    let silent = std::net::TcpListener::bind(("127.0.0.1", server.port())).unwrap();
    let connects = Arc::new(AtomicUsize::new(0));
    let counted = connects.clone();
    std::thread::spawn(move || {
        let mut kept = Vec::new();
        for client in silent.incoming() {
            counted.fetch_add(1, Ordering::SeqCst);
            kept.push(client);
        }
    });
    let all = claims(5_000);
    let requests = join_all(all.iter().map(|claim| store.request(claim)));
    let reads = join_all(all.iter().map(|claim| store.inspect(claim.name(), Space::Locks)));
    let (requests, reads) = futures_util::future::join(requests, reads).await;
    assert!(requests.iter().all(Result::is_err) && reads.iter().all(Result::is_err));
    let connects = connects.load(Ordering::SeqCst);
    assert!(connects < 10, "concurrent callers should share a failed attempt: {connects} connections");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn distant_cluster_lists_many_locks() {
    const HELD: usize = 1_000;
    let mut cluster = RedisCluster::start_without_replicas(&[]);
    let (near, all) = (open(&cluster.url()).await, claims(HELD));
    assert!(join_all(all.iter().map(|claim| near.request(claim))).await.iter().all(Result::is_ok));
    // From here on, the nodes redirect clients to the proxies.
    let announce = |server: &mut RedisServer| {
        let proxy = Proxy::to(server.port());
        proxy.delay(Duration::from_millis(20));
        server.cli(&["CONFIG", "SET", "cluster-announce-port", &proxy.port().to_string()]);
        proxy
    };
    let proxies: Vec<_> = cluster.servers().iter_mut().map(announce).collect();
    let ports = || proxies.iter().map(|proxy| proxy.port().to_string());
    for server in cluster.servers() {
        until("the new ports", || {
            let slots = server.cli(&["CLUSTER", "SLOTS"]);
            ports().all(|port| slots.contains(&port)).then_some(())
        });
    }
    let hosts: Vec<_> = ports().map(|port| format!("127.0.0.1:{port}")).collect();
    let far = open(&format!("redis-cluster://{}", hosts.join(","))).await;
    let listed = Locks::builder_of(far).build().list(None, HELD).await.unwrap();
    assert_eq!(listed.len(), HELD);
}
