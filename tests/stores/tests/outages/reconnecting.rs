//! A client cannot tell a slow server from a dead one. So an unanswered connection must not prevent the next, and
//! slowness must not multiply connections.

use std::time::Duration;

use futures_util::future::{join, join_all, join3};
use leasehold::{LockGuard, Locks};
use lock_testkit::fixture::notification;
use lock_testkit::{Proxy, bounded};
use store_tests::fixture::{Deployment, answered};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::fixture::{Client, GRACE, deploy};

const WAIT_LIMIT: Duration = Duration::from_secs(90);
const NEWCOMERS: usize = 8;

macro_rules! per_network_store {
    ($function:ident) => {
        per_store!(
            #[ignore = "full tier"]
            $function: azure, consul, consul_cluster, etcd, etcd_cluster, kubernetes, mysql, nats, nats_cluster, postgres,
            postgres_pooler, redis, redlock, s3, zk, zk_cluster
        );
    };
}

fn attempts(proxies: &[Proxy]) -> usize {
    proxies.iter().map(Proxy::attempts).sum()
}

/// A lock with a holder and a waiter.
struct Contest {
    guard: LockGuard,
    /// When the lease ends unless it is renewed.
    expiry: Instant,
    waiter: JoinHandle<leasehold::Result<LockGuard>>,
}

impl Contest {
    /// Returns `age` after the start of the lease.
    async fn start(holder: &Locks, waiter: &Locks, name: &str, age: Duration) -> Contest {
        let guard = holder.lock(name).acquire().await.unwrap();
        let expiry = Instant::now() + guard.remaining();
        let (on_wait, waits) = notification();
        let waiter = tokio::spawn(waiter.lock(name).wait(WAIT_LIMIT).on_wait(on_wait).acquire());
        waits.await;
        tokio::time::sleep_until(expiry - guard.ttl() + age).await;
        // A renewal may have ended meanwhile.
        let expiry = Instant::now() + guard.remaining();
        Contest { guard, expiry, waiter }
    }

    /// Checks that the holder renews before the command would stop its program, and that the waiter follows it.
    async fn finish(self) {
        let Contest { guard, expiry, waiter } = self;
        let name = guard.name().clone();
        while Instant::now() + guard.remaining() < expiry + Duration::from_secs(1) {
            assert!(guard.remaining() > GRACE, "{name}: no renewal before the grace period");
            sleep(Duration::from_millis(20)).await;
        }
        assert!(!waiter.is_finished(), "{name}: the wait ended beside the holder: {:?}", waiter.await);
        let expiry = Instant::now() + guard.remaining();
        // After a timeout, the release continues in the background.
        let released = guard.release().await;
        let _next = waiter.await.unwrap().unwrap();
        assert!(Instant::now() < expiry, "{name}: the waiter was served only after the lease's end: {released:?}");
    }
}

/// Connects and takes a free lock, as a command with `--wait` does.
async fn run_newcomer(url: &str, name: String) {
    let mut retry = leasehold::internal::Retry::new(Some(WAIT_LIMIT));
    let locks = loop {
        match leasehold::connect(url).await {
            Ok(locks) => break locks,
            Err(error) => sleep(retry.next_delay(&error).unwrap()).await,
        }
    };
    drop(locks.lock(name).wait(WAIT_LIMIT).acquire().await.unwrap());
    locks.close().await;
}

per_network_store!(slow_server_does_not_multiply_connections);

async fn slow_server_does_not_multiply_connections(store: &str) {
    let deployment = deploy(store).await;
    let fast = connect_together(&deployment, "fast", Duration::ZERO);
    let slow = connect_together(&deployment, "slow", Duration::from_millis(100));
    let (fast, slow) = join(fast, slow).await;
    println!("{store}: {fast} connections to fast servers, and {slow} to slow ones");
    let needed = match store {
        // A newcomer may connect to each of the three servers, and how many it reaches varies with the machine's load.
        "etcd_cluster" | "nats_cluster" => fast.max(NEWCOMERS * 3),
        _ => fast,
    };
    assert!(slow <= needed * 3 / 2, "{slow} connections, where fast servers got {fast}");
}

/// Makes a holder and a waiter reconnect while newcomers start, and each server takes up one connection per
/// `interval`. Returns the number of their connections.
async fn connect_together(deployment: &Deployment, name: &str, interval: Duration) -> usize {
    let (url, proxies) = deployment.proxied();
    let holder = answered(async || leasehold::connect(&url).await).await;
    let waiter = answered(async || leasehold::connect(&url).await).await;
    let contest = Contest::start(&holder, &waiter, name, Duration::from_millis(9_800)).await;

    let before = attempts(&proxies);
    for proxy in &proxies {
        proxy.accept_slowly(interval);
        proxy.cut();
        proxy.forward();
    }
    let newcomers = join_all((0..NEWCOMERS).map(|number| run_newcomer(&url, format!("{name}-{number}"))));
    join(contest.finish(), bounded("the newcomers' locks", newcomers)).await;
    attempts(&proxies) - before
}

per_network_store!(clients_follow_a_server_that_is_replaced_behind_a_proxy);

async fn clients_follow_a_server_that_is_replaced_behind_a_proxy(store: &str) {
    let deployment = deploy(store).await;
    // Just before a renewal ends on ZooKeeper, and on the other stores.
    let starts = [7_800, 9_800].map(Duration::from_millis);
    join_all(starts.map(|start| replace_server(&deployment, store, start))).await;
}

async fn replace_server(deployment: &Deployment, store: &str, start: Duration) {
    const FAILOVER: Duration = Duration::from_secs(9);
    let max_per_server = match store {
        // HTTP/1.1 takes a connection for each concurrent request, and opening a store or waiting makes several.
        "azure" | "consul" | "kubernetes" | "s3" => 36,
        // One for each second of the failover, and those that a process needs afterwards.
        _ => 14,
    };

    let name = format!("replaced-{}", start.as_millis());
    let holder = Client::connect(deployment).await;
    let waiter = Client::connect(deployment).await;
    let (url, newcomer_proxies) = deployment.proxied();
    let contest = Contest::start(&holder.locks, &waiter.locks, &name, start).await;

    let roles = [("holder", &holder.proxies), ("waiter", &waiter.proxies), ("newcomer", &newcomer_proxies)];
    let before = roles.map(|(_, proxies)| attempts(proxies));
    let all_proxies = || roles.iter().flat_map(|(_, proxies)| *proxies);
    all_proxies().for_each(Proxy::lose_server);
    let failover = async {
        sleep(FAILOVER).await;
        all_proxies().for_each(Proxy::replace_server);
    };
    let newcomer = async {
        let running = tokio::time::timeout(FAILOVER * 3, run_newcomer(&url, format!("{name}-new")));
        running.await.expect("the newcomer still waits for the lost server");
    };
    join3(failover, contest.finish(), newcomer).await;

    for ((role, proxies), before) in roles.into_iter().zip(before) {
        let opened = attempts(proxies) - before;
        println!("{store}, {name}: the {role} opened {opened} connections");
        assert!(opened <= max_per_server * proxies.len(), "{name}: the {role} opened {opened} connections");
    }
}
