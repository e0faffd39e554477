//! [`Deployment`]: a store's servers, and a slow route to them.

use std::time::Duration;

use lock_testkit::{
    Azurite, Consul, Etcd, Kubernetes, MariaDb, Minio, MongoDb, Nats, PostgresServer, Proxy, RedisServer, Server,
    ZooKeeper, redlock_url,
};

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(200);
pub(crate) const STORES: [&str; 12] =
    ["azure", "consul", "etcd", "kubernetes", "mongodb", "mysql", "nats", "postgres", "redis", "redlock", "s3", "zk"];

const KUBERNETES_ROLE: &str = include_str!("../../../docs/deploy/kubernetes-role.yaml");
/// Restores Consul's default. The test kit's shortest session, which a break uses, would end within one round trip.
const STOCK_CONSUL: &str = r#""session_ttl_min": "10s","#;
const SYNCED_REDIS: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

pub(crate) struct Deployment {
    pub(crate) store: &'static str,
    pub(crate) near_url: String,
    pub(crate) far_url: String,
    _proxies: Vec<Proxy>,
    _server: Box<dyn Server>,
}

impl Deployment {
    pub(crate) fn start(store: &'static str) -> Deployment {
        let (near_url, server) = start_server(store);
        let mut far_url = near_url.clone();
        let mut proxies = Vec::new();
        for port in server.ports() {
            let proxy = Proxy::to(port);
            proxy.delay(ROUND_TRIP / 2);
            far_url = far_url.replace(&format!(":{port}"), &format!(":{}", proxy.port()));
            proxies.push(proxy);
        }
        Deployment { store, near_url, far_url, _proxies: proxies, _server: server }
    }

    pub(crate) fn has_elections(&self) -> bool {
        self.store != "redlock"
    }

    pub(crate) fn can_extend(&self) -> bool {
        !["consul", "etcd", "zk"].contains(&self.store)
    }

    /// True if a released name stays stored until it is pruned.
    pub(crate) fn prunes_names(&self) -> bool {
        ["kubernetes", "mongodb", "mysql", "nats", "postgres"].contains(&self.store)
    }
}

fn start_server(store: &str) -> (String, Box<dyn Server>) {
    match store {
        "azure" => with_url(Azurite::start(), |server| server.url("app")),
        "consul" => {
            with_url(Consul::start_with(1, STOCK_CONSUL), |server| format!("consul://{}/app", server.endpoints()[0]))
        }
        "etcd" => with_url(Etcd::start(1), |server| format!("etcd://{}/app", server.endpoints()[0])),
        "kubernetes" => with_url(Kubernetes::start(), |server| server.deploy("locks", KUBERNETES_ROLE).0),
        "mongodb" => with_url(MongoDb::start(1), |server| server.url("app")),
        "mysql" => with_url(MariaDb::start(&[]), MariaDb::url),
        "nats" => with_url(Nats::start(1), |server| server.url("locks")),
        "postgres" => with_url(PostgresServer::start(&[]), PostgresServer::url),
        "redis" => with_url(RedisServer::start(SYNCED_REDIS), RedisServer::url),
        "redlock" => {
            let members: Vec<_> = (0..3).map(|_| RedisServer::start(SYNCED_REDIS)).collect();
            (redlock_url(&members), Box::new(members))
        }
        "s3" => with_url(Minio::start(), |server| server.url("app")),
        "zk" => with_url(ZooKeeper::start_stock(1, &[], &[]), |server| format!("zk://{}/app", server.endpoints()[0])),
        _ => panic!("{store} is not a store"),
    }
}

fn with_url<S: Server + 'static>(server: S, url: fn(&S) -> String) -> (String, Box<dyn Server>) {
    (url(&server), Box::new(server))
}
