//! A client cannot tell a slow server from a dead one. So an unanswered connection must not prevent the next, and
//! slowness must not multiply connections.

use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold::{LockGuard, Locks};
use lock_conformance::StallMonitor;
use lock_testkit::fixture::notification;
use lock_testkit::{Inconclusive, Proxy, bounded, conclude_async};
use store_tests::fixture::{Deployment, answered};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::fixture::{Client, GRACE, deploy};

const WAIT_LIMIT: Duration = Duration::from_secs(90);
const NEWCOMERS: usize = 8;
/// After the failover, a first connection may still wait for 12 s. The longest pause and one call's timeout follow.
const NEWCOMER_LIMIT: Duration = Duration::from_secs(18);
/// The retry policy's longest pause. No store repeats an unanswered request sooner.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);
/// A shorter stall cannot explain a missed bound.
const MIN_STALL: Duration = Duration::from_secs(1);

macro_rules! per_network_store {
    ($function:ident) => {
        per_store!(
            #[ignore = "full tier"]
            $function: azure, consul, consul_cluster, etcd, etcd_cluster, kubernetes, mongodb, mysql, nats, nats_cluster,
            postgres, postgres_pooler, redis, redlock, s3, zk, zk_cluster
        );
    };
}

/// How long the proxies have no server. A command with the default TTL must survive that.
fn failover_time(store: &str) -> Duration {
    match store {
        // These make one attempt to connect at a time, which lasts 3 s. After 13 s, less than 2 s remain to renew, so
        // an attempt that began just before the new server arrived would use them up.
        "mongodb" | "nats" | "nats_cluster" => Duration::from_secs(9),
        _ => Duration::from_secs(13),
    }
}

fn attempts(proxies: &[Proxy]) -> usize {
    proxies.iter().map(Proxy::attempts).sum()
}

/// A bound that holds only if the servers and the clients get CPU time. All other checks are assertions.
struct MissedBound(String);

/// Runs a scenario on new servers. A missed bound fails the test, unless the machine was measurably overloaded.
async fn run(store: &str, scenario: impl AsyncFn(&Deployment, &str) -> Result<(), MissedBound>) {
    conclude_async(async || {
        let deployment = deploy(store).await;
        let monitor = StallMonitor::start();
        let Err(MissedBound(bound)) = scenario(&deployment, store).await else { return Ok(()) };
        let stall = monitor.longest();
        assert!(stall >= MIN_STALL, "{bound}");
        Err(Inconclusive(format!("{bound}, but the machine stalled for {stall:?}")))
    })
    .await;
}

/// A lock with a holder and a waiter.
struct Contest {
    guard: LockGuard,
    waiter: JoinHandle<leasehold::Result<LockGuard>>,
}

impl Contest {
    /// Returns `age` after the start of the lease.
    async fn start(holder: &Locks, waiter: &Locks, name: &str, age: Duration) -> Contest {
        let guard = holder.lock(name).acquire().await.unwrap();
        let lease_start = Instant::now() + guard.remaining() - guard.ttl();
        let (on_wait, waits) = notification();
        let waiter = tokio::spawn(waiter.lock(name).wait(WAIT_LIMIT).on_wait(on_wait).acquire());
        waits.await;
        sleep_until(lease_start + age).await;
        Contest { guard, waiter }
    }

    /// Checks that the holder renews from now on, before the command would stop its program, and that the waiter
    /// follows it.
    async fn finish(self) -> Result<(), MissedBound> {
        let Contest { guard, waiter } = self;
        let name = guard.name().clone();
        let expiry = Instant::now() + guard.remaining();
        while Instant::now() + guard.remaining() < expiry + Duration::from_secs(1) {
            if guard.remaining() <= GRACE {
                waiter.abort();
                return Err(MissedBound(format!("{name}: no renewal before the grace period")));
            }
            sleep(Duration::from_millis(20)).await;
        }
        assert!(!waiter.is_finished(), "{name}: the wait ended beside the holder: {:?}", waiter.await);

        let expiry = Instant::now() + guard.remaining();
        // After a timeout, the release continues in the background.
        let released = guard.release().await;
        let _next = waiter.await.unwrap().unwrap();
        if Instant::now() >= expiry {
            return Err(MissedBound(format!("{name}: the waiter was served only after the lease's end: {released:?}")));
        }
        Ok(())
    }
}

/// Connects and takes a free lock, as a command with `--wait` does.
async fn run_newcomer(url: &str, name: String) {
    let mut retry = leasehold::store::kit::Retry::new(Some(WAIT_LIMIT));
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
    run(store, compare_slow_with_fast).await;
}

async fn compare_slow_with_fast(deployment: &Deployment, store: &str) -> Result<(), MissedBound> {
    let fast = connect_together(deployment, "fast", Duration::ZERO);
    let slow = connect_together(deployment, "slow", Duration::from_millis(100));
    let (fast, slow) = join(fast, slow).await;
    let (fast, slow) = (fast?, slow?);
    println!("{store}: {fast} connections to fast servers, and {slow} to slow ones");
    let needed = match store {
        // A newcomer may connect to each of the three servers, and how many it reaches varies with the machine's load.
        "etcd_cluster" | "nats_cluster" => fast.max(NEWCOMERS * 3),
        _ => fast,
    };
    if slow > needed * 3 / 2 {
        return Err(MissedBound(format!("{slow} connections, where fast servers got {fast}")));
    }
    Ok(())
}

/// Makes a holder and a waiter reconnect while newcomers start, and each server takes up one connection per
/// `interval`. Returns the number of their connections.
async fn connect_together(deployment: &Deployment, name: &str, interval: Duration) -> Result<usize, MissedBound> {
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
    let (finished, _) = join(contest.finish(), bounded("the newcomers' locks", newcomers)).await;
    finished?;
    Ok(attempts(&proxies) - before)
}

per_network_store!(clients_follow_a_server_that_is_replaced_behind_a_proxy);

async fn clients_follow_a_server_that_is_replaced_behind_a_proxy(store: &str) {
    run(store, async |deployment, store| {
        // Just before a renewal ends on ZooKeeper, and on the other stores.
        let starts = [7_800, 9_800].map(Duration::from_millis);
        let outcomes = join_all(starts.map(|start| replace_server(deployment, store, start))).await;
        outcomes.into_iter().collect()
    })
    .await;
}

#[derive(Clone, Copy, Debug)]
enum Role {
    Holder,
    Waiter,
    Newcomer,
}

impl Role {
    /// The most connections that this process may open to one server, during the failover and afterwards.
    fn max_connections(self, store: &str) -> usize {
        /// No store needs more for its sessions, watches and requests.
        const AFTERWARDS: usize = 4;
        /// Opening an object store races this many conditional writes.
        const RACING_WRITES: usize = 4;
        /// Opening tests two false conditions, and runs two races that each have one winner.
        const REFUSED_WRITES: usize = 2 + 2 * (RACING_WRITES - 1);
        let attempts = 1 + failover_time(store).div_duration_f64(ATTEMPT_INTERVAL) as usize;
        let per_request = attempts + AFTERWARDS;

        // HTTP/1.1 takes a connection for each concurrent request.
        match (store, self) {
            // A waiter reads the holders' record and the queue record together.
            ("azure" | "kubernetes" | "s3", Role::Waiter) => 2 * per_request,
            ("azure", Role::Newcomer) => per_request + RACING_WRITES,
            // MinIO closes the connection after each refused write.
            ("s3", Role::Newcomer) => per_request + REFUSED_WRITES,
            // Up to four requests run together, but each waits for two intervals.
            ("consul", _) => 2 * per_request,
            _ => per_request,
        }
    }
}

async fn replace_server(deployment: &Deployment, store: &str, start: Duration) -> Result<(), MissedBound> {
    let name = format!("replaced-{}", start.as_millis());
    let holder = Client::connect(deployment).await;
    let waiter = Client::connect(deployment).await;
    let (url, newcomer_proxies) = deployment.proxied();
    let contest = Contest::start(&holder.locks, &waiter.locks, &name, start).await;

    let roles = [(Role::Holder, &holder.proxies), (Role::Waiter, &waiter.proxies), (Role::Newcomer, &newcomer_proxies)];
    let before = roles.map(|(_, proxies)| attempts(proxies));
    let all_proxies = || roles.iter().flat_map(|(_, proxies)| *proxies);
    all_proxies().for_each(Proxy::lose_server);
    let mut newcomer = Box::pin(run_newcomer(&url, format!("{name}-new")));
    let early = timeout(failover_time(store), &mut newcomer).await;
    assert!(early.is_err(), "{name}: the newcomer bypassed the proxies");

    // The holder is checked only from here on, because a renewal's reply can be in flight when the server is lost.
    all_proxies().for_each(Proxy::replace_server);
    let (finished, arrived) = join(contest.finish(), timeout(NEWCOMER_LIMIT, newcomer)).await;
    finished?;
    if arrived.is_err() {
        return Err(MissedBound(format!("{name}: the newcomer still waits for the lost server")));
    }

    for ((role, proxies), before) in roles.into_iter().zip(before) {
        let opened = attempts(proxies) - before;
        let limit = role.max_connections(store) * proxies.len();
        let count = format!("{name}: the {role:?} opened {opened} connections, of at most {limit}");
        println!("{store}, {count}");
        if opened > limit {
            return Err(MissedBound(count));
        }
    }
    Ok(())
}
