//! The outages that the operators' guide promises to survive, with the default TTL and timeouts.

use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold::Locks;
use lock_testkit::{Azurite, Proxy, ZooKeeper};
use store_tests::fixture::{Deployment, Fixture, Needs, answered};
use tokio::time::{Instant, sleep, sleep_until};

/// The command stops its program this long before the lease ends.
const GRACE: Duration = Duration::from_secs(5);
/// The starts of the outages after the grant. The worst is just before a renewal ends: at 8 s on ZooKeeper, and at 10 s
/// elsewhere.
const START_MILLIS: [u64; 4] = [5_800, 7_800, 9_800, 11_800];

#[derive(Clone, Copy, Debug)]
enum Outage {
    /// Connections are closed, as by a server that restarts.
    Closed,
    /// Nothing is answered, as by a frozen machine.
    Silent,
}

impl Outage {
    const ALL: [Outage; 2] = [Outage::Closed, Outage::Silent];

    fn begin(self, proxies: &[Proxy]) {
        for proxy in proxies {
            match self {
                Outage::Closed => proxy.cut(),
                Outage::Silent => proxy.hold(),
            }
        }
    }
}

async fn end_after_documented_time(proxies: &[Proxy]) {
    let guide = include_str!("../../../../docs/guides/operators.md");
    let (_, rest) = guide.split_once("survives an outage of ").expect("the guide names the longest outage");
    sleep(Duration::from_secs(rest.split(' ').next().unwrap().parse().unwrap())).await;
    proxies.iter().for_each(Proxy::forward);
}

async fn deploy(store: &str) -> Deployment {
    let deployment = match store {
        "azure" => {
            let server = Azurite::start();
            Deployment::served(server.url("app"), server)
        }
        // The vendor's tick, because a renewal takes one.
        "zk" | "zk_cluster" => {
            let servers = ZooKeeper::start_stock(if store == "zk" { 1 } else { 3 }, &[], &[]);
            Deployment::served(format!("zk://{}/app", servers.endpoints().join(",")), servers)
        }
        "consul_cluster" => Fixture::of("consul, 3").make(Needs::Nothing),
        "etcd_cluster" => Fixture::of("etcd, 3").make(Needs::Nothing),
        "nats_cluster" => Fixture::of("nats, 3").make(Needs::Nothing),
        "postgres_pooler" => Fixture::of("postgres, pgbouncer").make(Needs::Nothing),
        _ => Fixture::of(store).make(Needs::Nothing),
    };
    deployment.init().await;
    deployment.with_default_timeouts()
}

/// A process with dedicated proxies, so that its outage can run beside the others.
struct Client {
    locks: Locks,
    proxies: Vec<Proxy>,
}

impl Client {
    async fn connect(deployment: &Deployment) -> Client {
        let (url, proxies) = deployment.proxied();
        Client { locks: answered(async || leasehold::connect(&url).await).await, proxies }
    }

    async fn hold_through(self, outage: Outage, start: Duration) {
        let name = format!("held-{outage:?}-{}", start.as_millis());
        let guard = self.locks.lock(&name).acquire().await.unwrap();
        let expiry = Instant::now() + guard.remaining();
        sleep_until(expiry - guard.ttl() + start).await;
        outage.begin(&self.proxies);
        end_after_documented_time(&self.proxies).await;
        assert!(guard.remaining() < guard.ttl() * 2 / 3, "{name}: the proxies were bypassed");
        while guard.remaining() < guard.ttl() * 2 / 3 {
            assert!(guard.remaining() > GRACE, "{name}: no renewal before the grace period");
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn release_during(self, outage: Outage) {
        let name = format!("released-{outage:?}");
        let guard = self.locks.lock(&name).acquire().await.unwrap();
        let expiry = Instant::now() + guard.remaining();
        outage.begin(&self.proxies);
        let (released, ()) = join(guard.release(), end_after_documented_time(&self.proxies)).await;
        // After a timeout, the release continues in the background.
        while !answered(async || self.locks.inspect(&name).await).await.is_empty() {
            sleep(Duration::from_millis(200)).await;
        }
        assert!(Instant::now() + GRACE < expiry, "{name}: the lease was left to expire: {released:?}");
    }
}

per_store!(
    #[ignore = "full tier"]
    holders_and_releases_outlast_the_documented_outage: azure, consul, etcd, etcd_cluster, kubernetes, mysql, postgres,
    nats, nats_cluster, postgres_pooler, redis, redlock, s3, zk, zk_cluster
);

async fn holders_and_releases_outlast_the_documented_outage(store: &str) {
    let deployment = deploy(store).await;
    let mut holders = Vec::new();
    let mut releases = Vec::new();
    for outage in Outage::ALL {
        for start in START_MILLIS.map(Duration::from_millis) {
            holders.push(Client::connect(&deployment).await.hold_through(outage, start));
        }
        releases.push(Client::connect(&deployment).await.release_during(outage));
    }
    join(join_all(holders), join_all(releases)).await;
}

per_store!(#[ignore = "full tier"] unreachable_minority_fails_no_call: consul_cluster, etcd_cluster, nats_cluster, redlock, zk_cluster);

async fn unreachable_minority_fails_no_call(store: &str) {
    // ZooKeeper's client picks a server at random.
    const PROCESSES: u32 = 24;
    let mut deployment = deploy(store).await;
    if store == "redlock" {
        // The members share one disk and sync every write, so a busy machine can stall them all for the default 500 ms.
        deployment = deployment.with_parameter("member_timeout=2s");
    }
    for outage in Outage::ALL {
        let (url, proxies) = &deployment.proxied();
        outage.begin(&proxies[..proxies.len() / 2]);
        let try_once = |number: u32| async move {
            sleep(Duration::from_millis(300) * number).await;
            let locks = leasehold::connect(url).await?;
            let guard = locks.lock(format!("job-{outage:?}-{number}")).try_acquire().await?;
            guard.expect("the lock is free").release().await
        };
        let failures: Vec<_> =
            join_all((0..PROCESSES).map(try_once)).await.into_iter().filter_map(Result::err).collect();
        assert!(failures.is_empty(), "{outage:?}: {failures:?}");
    }
}
