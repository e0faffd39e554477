//! [`Server`]: what each store's server keeps, as its own client shows it.

use std::process::Command;
use std::time::Duration;

use etcd_client::GetOptions;
use lock_testkit::{
    Consul, Etcd, Kubernetes, MariaDb, MongoDb, Nats, PostgresServer, RedisServer, ZooKeeper, equal, new_folder,
    redlock_url,
};
use tempfile::TempDir;

const LONG_TIMEOUTS: &str = "connect_timeout=30s&response_timeout=30s";
const PRUNE_SOON: &str = "prune_after=1s";
const SQL_NAMES: &str = "select name from leasehold union all select name from leasehold_shares";

pub(super) enum Server {
    Consul(Consul),
    Etcd(Etcd),
    Kubernetes { cluster: Box<Kubernetes>, url: String },
    MongoDb(MongoDb),
    MySql(MariaDb),
    Nats(Nats),
    Postgres(PostgresServer),
    Redis(RedisServer),
    Redlock(Vec<RedisServer>),
    Sqlite(TempDir),
    Zk(ZooKeeper),
}

impl Server {
    pub(super) fn start(store: &str) -> Server {
        let start_redis = || RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]);
        match store {
            "consul" => Server::Consul(Consul::start(1)),
            "etcd" => Server::Etcd(Etcd::start(1)),
            "kubernetes" => {
                let cluster = Box::new(Kubernetes::start());
                let (url, _) = cluster.deploy("locks", include_str!("../../../../../docs/deploy/kubernetes-role.yaml"));
                Server::Kubernetes { cluster, url }
            }
            "mongodb" => Server::MongoDb(MongoDb::start(1)),
            "mysql" => Server::MySql(MariaDb::start(&[])),
            "nats" => Server::Nats(Nats::start(1)),
            "postgres" => Server::Postgres(PostgresServer::start(&[])),
            "redis" => Server::Redis(start_redis()),
            "redlock" => Server::Redlock((0..3).map(|_| start_redis()).collect()),
            "sqlite" => Server::Sqlite(new_folder()),
            "zk" => Server::Zk(ZooKeeper::start(1)),
            _ => unreachable!("{store} is not a store"),
        }
    }

    pub(super) fn url(&self) -> String {
        match self {
            Server::Consul(consul) => format!("consul://{}/app?response_timeout=10s", consul.endpoints()[0]),
            Server::Etcd(etcd) => format!("etcd://{}/app", etcd.endpoints()[0]),
            Server::Kubernetes { url, .. } => format!("{url}&response_timeout=30s&{PRUNE_SOON}"),
            Server::MongoDb(server) => format!("{}?{LONG_TIMEOUTS}&{PRUNE_SOON}", server.url("app")),
            Server::MySql(server) => format!("{}?{LONG_TIMEOUTS}&{PRUNE_SOON}", server.url()),
            Server::Nats(server) => format!("{}&{LONG_TIMEOUTS}&{PRUNE_SOON}", server.url("locks")),
            Server::Postgres(server) => format!("{}?{LONG_TIMEOUTS}&{PRUNE_SOON}", server.url()),
            Server::Redis(server) => format!("{}?{LONG_TIMEOUTS}", server.url()),
            Server::Redlock(servers) => {
                format!("{}?connect_timeout=30s&member_timeout=4s&longest_ttl=15m", redlock_url(servers))
            }
            Server::Sqlite(folder) => format!("sqlite:{}/locks.db", folder.path().display()),
            Server::Zk(zookeeper) => format!("zk://{}/app?tick=500ms", zookeeper.endpoints()[0]),
        }
    }

    /// How long names stay whatever the URL says.
    pub(super) fn min_pruned_age(&self) -> Duration {
        if matches!(self, Server::MongoDb(_)) { Duration::from_secs(60) } else { Duration::ZERO }
    }

    pub(super) fn names_per_round(&self) -> usize {
        // SQLite prunes by size, above 10,000 rows.
        if matches!(self, Server::Sqlite(_)) { 500 } else { 16 }
    }

    /// Returns true if a minimum hold that outlasts its process can stay stored until an operator prunes.
    pub(super) fn leaves_holds_to_prune(&self) -> bool {
        matches!(self, Server::Consul(_) | Server::Zk(_))
    }

    /// The condition that nothing is stored for the names with this prefix.
    pub(super) async fn has_none(&self, prefix: &str) -> Result<(), usize> {
        equal(self.count(prefix).await, 0)
    }

    /// Counts the mentions of this prefix in the server's listing. Even a hashed key has the start of its name.
    pub(super) async fn count(&self, prefix: &str) -> usize {
        self.listing().await.matches(prefix).count()
    }

    async fn listing(&self) -> String {
        match self {
            Server::Consul(consul) => consul.server(0).http("GET", "/v1/kv/?keys&consistent", "").unwrap().1,
            Server::Etcd(etcd) => {
                let mut client = etcd_client::Client::connect(etcd.endpoints(), None).await.unwrap();
                let found = client.get("", Some(GetOptions::new().with_all_keys().with_keys_only())).await.unwrap();
                found.kvs().iter().map(|pair| pair.key_str().unwrap()).collect()
            }
            Server::Kubernetes { cluster, .. } => {
                let (status, leases) = cluster.request("GET", &Kubernetes::lease_path("locks", ""), "").unwrap();
                assert_eq!(status, 200, "{leases}");
                leases
            }
            Server::MongoDb(server) => server.command("app", r#"{"distinct": "leasehold", "key": "_id"}"#),
            Server::MySql(server) => {
                let fences = "select name from leasehold_fence union all select name from leasehold_shares_fence";
                server.sql(&format!("{SQL_NAMES} union all {fences}"))
            }
            Server::Nats(server) => server.request("$JS.API.STREAM.INFO.KV_locks", r#"{"subjects_filter":">"}"#),
            Server::Postgres(server) => server.psql(SQL_NAMES),
            Server::Redis(server) => server.cli(&["keys", "*"]),
            Server::Redlock(servers) => servers.iter().map(|server| server.cli(&["keys", "*"])).collect(),
            Server::Sqlite(folder) => {
                let mut sqlite = Command::new("sqlite3");
                sqlite.args(["-cmd", ".timeout 30000"]).arg(folder.path().join("locks.db"));
                let output = sqlite.arg("select name from lease union all select name from share").output().unwrap();
                assert!(output.status.success(), "{output:?}");
                String::from_utf8(output.stdout).unwrap()
            }
            Server::Zk(zookeeper) => {
                let connector = zookeeper_client::Client::connector().with_session_timeout(Duration::from_secs(60));
                let client = connector.connect(&zookeeper.endpoints()[0]).await.unwrap();
                // Everything of a name is below its node.
                client.list_children("/app").await.unwrap().concat()
            }
        }
    }
}
