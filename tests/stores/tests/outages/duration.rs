//! The outages that the guide to leases promises to survive, with the default TTL and timeouts.

use std::time::Duration;

use futures_util::future::{join, join_all};
use lock_testkit::Proxy;
use store_tests::fixture::answered;
use tokio::time::{Instant, sleep, sleep_until};

use super::fixture::{Client, GRACE, deploy};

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
    let guide = include_str!("../../../../docs/guides/leases.md");
    let (_, rest) = guide.split_once("survives an outage of ").expect("the guide names the longest outage");
    sleep(Duration::from_secs(rest.split(' ').next().unwrap().parse().unwrap())).await;
    proxies.iter().for_each(Proxy::forward);
}

impl Client {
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
    mongodb, nats, nats_cluster, postgres_pooler, redis, redlock, s3, zk, zk_cluster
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
