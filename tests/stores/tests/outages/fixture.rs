//! Deployments with the default timeouts, and clients that reach them through proxies.

use std::time::Duration;

use leasehold::Locks;
use lock_testkit::{Azurite, Proxy, ZooKeeper};
use store_tests::fixture::{Deployment, Fixture, Needs, answered};

/// The command stops its program this long before the lease ends.
pub(super) const GRACE: Duration = Duration::from_secs(5);

pub(super) async fn deploy(store: &str) -> Deployment {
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
pub(super) struct Client {
    pub(super) locks: Locks,
    pub(super) proxies: Vec<Proxy>,
}

impl Client {
    pub(super) async fn connect(deployment: &Deployment) -> Client {
        let (url, proxies) = deployment.proxied();
        Client { locks: answered(async || leasehold::connect(&url).await).await, proxies }
    }
}
