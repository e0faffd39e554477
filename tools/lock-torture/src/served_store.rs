//! [`ServedStore`]: the stores that a run can start.

use std::fmt;
use std::str::FromStr;

use leasehold::{Error, Result};
use lock_testkit::{
    Azurite, Consul, Etcd, Kubernetes, MariaDb, Minio, MongoDb, Nats, PostgresServer, RedisServer, ReplicatedRedis,
    Server, ZooKeeper, redlock_url,
};

use crate::deployment::{Deployment, LeaderFault};
use crate::servers::Servers;

/// A temporary store that is started for a run. Its server programs must be installed.
///
/// It is parsed from the kind and an optional server count, as in `etcd:3`.
#[derive(Clone, Copy, Debug)]
pub struct ServedStore {
    kind: &'static Kind,
    servers: usize,
}

#[derive(Debug)]
struct Kind {
    name: &'static str,
    /// The supported server counts. The first is the default.
    servers: &'static [usize],
    start: fn(usize) -> Deployment,
}

const KINDS: &[Kind] = &[
    Kind { name: "consul", servers: &[1, 3, 5], start: consul },
    Kind { name: "etcd", servers: &[1, 3, 5], start: etcd },
    Kind { name: "mysql", servers: &[1], start: |_| mysql(MariaDb::start(&[])) },
    Kind { name: "mysql-clock", servers: &[1], start: |_| mysql(MariaDb::start_with_clock()).with_clock() },
    Kind { name: "postgres", servers: &[1], start: |_| postgres(PostgresServer::start(&[])) },
    Kind {
        name: "postgres-clock",
        servers: &[1],
        start: |_| postgres(PostgresServer::start_with_clock()).with_clock(),
    },
    Kind { name: "redis", servers: &[1], start: |_| redis(RedisServer::start(SYNCED)) },
    Kind { name: "redis-clock", servers: &[1], start: |_| redis(RedisServer::start_with_clock(SYNCED)).with_clock() },
    Kind { name: "redis-replica", servers: &[2], start: |_| redis_replica() },
    Kind { name: "redlock", servers: &[5, 3], start: redlock },
    Kind { name: "sqlite", servers: &[1], start: |_| sqlite() },
    Kind { name: "zk", servers: &[1, 3, 5], start: zk },
    Kind { name: "kubernetes", servers: &[1], start: |_| kubernetes(Kubernetes::start()) },
    Kind { name: "s3", servers: &[1], start: |_| s3(Minio::start()) },
    Kind { name: "azure", servers: &[1], start: |_| azure(Azurite::start()) },
    Kind { name: "nats", servers: &[1, 3, 5], start: nats },
    Kind { name: "mongodb", servers: &[1, 3], start: mongodb },
];

/// Makes Redis sync each write before it replies.
const SYNCED: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

impl ServedStore {
    /// Starts its servers, and waits until they answer.
    ///
    /// # Panics
    ///
    /// If a program is not installed, or a server does not start.
    #[must_use]
    pub fn start(self) -> Deployment {
        (self.kind.start)(self.servers)
    }

    /// Returns the names of all kinds.
    pub fn kinds() -> Vec<&'static str> {
        KINDS.iter().map(|kind| kind.name).collect()
    }
}

impl FromStr for ServedStore {
    type Err = Error;

    fn from_str(text: &str) -> Result<ServedStore> {
        let (name, servers) = text.split_once(':').map_or((text, None), |(name, servers)| (name, Some(servers)));
        let Some(kind) = KINDS.iter().find(|kind| kind.name == name) else {
            let text = format!("unknown store {text:?}: expected {}", ServedStore::kinds().join(", "));
            return Err(Error::invalid_config(text));
        };
        let servers = servers.map_or(Some(kind.servers[0]), |servers| servers.parse().ok());
        match servers.filter(|servers| kind.servers.contains(servers)) {
            Some(servers) => Ok(ServedStore { kind, servers }),
            None => {
                let accepted: Vec<_> = kind.servers.iter().map(ToString::to_string).collect();
                let text = format!("invalid server count in {text:?}: {name} supports {}", accepted.join(" or "));
                Err(Error::invalid_config(text))
            }
        }
    }
}

impl fmt::Display for ServedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.servers {
            1 => f.write_str(self.kind.name),
            servers => write!(f, "{}:{servers}", self.kind.name),
        }
    }
}

/// Azurite loses acknowledged writes when it is killed.
fn azure(server: Azurite) -> Deployment {
    let version = server.version();
    single(server.url("app"), server).without_kills().with_version(version)
}

fn consul(servers: usize) -> Deployment {
    let datacenter = Consul::start(servers);
    let url = format!("consul://{}/app", datacenter.endpoints().join(","));
    Deployment::cluster(url, datacenter, LeaderFault::Pause)
}

fn etcd(servers: usize) -> Deployment {
    let cluster = Etcd::start(servers);
    let url = format!("etcd://{}", cluster.endpoints().join(","));
    Deployment::cluster(url, cluster, LeaderFault::EtcdFreeze)
}

/// An administrator would skip RBAC, which refuses ordinary accounts while the server starts.
fn kubernetes(cluster: Kubernetes) -> Deployment {
    let version = json_string(cluster.request("GET", "/version", ""), "/gitVersion");
    single(cluster.deploy("locks", include_str!("kubernetes-role.yaml")).0, cluster).with_version(version)
}

fn mongodb(servers: usize) -> Deployment {
    let set = MongoDb::start(servers);
    if servers == 1 {
        return single(set.url("app"), set);
    }
    // The clients of a replica set discover its members, and would bypass the proxies.
    Deployment::cluster(set.url("app"), set, LeaderFault::Pause).without_links()
}

fn nats(servers: usize) -> Deployment {
    let cluster = Nats::start(servers);
    Deployment::cluster(cluster.create_bucket("locks"), cluster, LeaderFault::Pause)
}

fn s3(server: Minio) -> Deployment {
    let version = json_string(server.request("GET", "/minio/admin/v3/info", ""), "/servers/0/version");
    single(format!("{}&durable=true", server.url("app")), server).with_version(version)
}

/// The string at this JSON pointer in the body of a response.
fn json_string(response: Option<(u16, String)>, pointer: &str) -> Option<String> {
    let (_, body) = response?;
    let body: serde_json::Value = serde_json::from_str(&body).ok()?;
    body.pointer(pointer)?.as_str().map(str::to_owned)
}

fn mysql(server: MariaDb) -> Deployment {
    single(server.url(), server)
}

/// The workers connect as different users, each with a different default isolation level.
fn postgres(server: PostgresServer) -> Deployment {
    let url = server.url();
    let roles = ["read committed", "repeatable read", "serializable"].map(|level| (level.replace(' ', "_"), level));
    for (role, level) in &roles {
        server.psql(&format!("create role {role} superuser login"));
        server.psql(&format!("alter role {role} set default_transaction_isolation = '{level}'"));
    }
    let urls = roles.map(|(role, _)| url.replace("postgres@", &format!("{role}@")));
    Deployment::served(&urls, Servers::Single(Box::new(server)))
}

fn redis(server: RedisServer) -> Deployment {
    single(server.url(), server)
}

fn single(url: String, server: impl Server + 'static) -> Deployment {
    Deployment::served(&[url], Servers::Single(Box::new(server)))
}

fn redis_replica() -> Deployment {
    let pair = ReplicatedRedis::start(SYNCED);
    let url = pair.url();
    Deployment::served(&[url], Servers::Replicated(Box::new(pair)))
}

fn redlock(servers: usize) -> Deployment {
    let members: Vec<_> = (0..servers).map(|_| RedisServer::start(SYNCED)).collect();
    Deployment::served(&[redlock_url(&members)], Servers::Members(members))
}

fn sqlite() -> Deployment {
    let directory = tempfile::tempdir().expect("cannot create the data directory");
    let url = format!("sqlite:{}/locks.db", directory.path().display());
    Deployment::in_directory(directory, url)
}

fn zk(servers: usize) -> Deployment {
    let ensemble = ZooKeeper::start(servers);
    let url = format!("zk://{}/app?tick=500ms", ensemble.endpoints().join(","));
    Deployment::cluster(url, ensemble, LeaderFault::Pause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsing_accepts_known_stores_and_lists_alternatives() {
        for (text, shown) in [("etcd", "etcd"), ("etcd:3", "etcd:3"), ("redlock", "redlock:5"), ("zk:1", "zk")] {
            assert_eq!(text.parse::<ServedStore>().expect(text).to_string(), shown);
        }
        for (text, expected) in
            [("etc", "etcd, mysql"), ("etcd:2", "1 or 3 or 5"), ("redis:x", "redis supports 1"), ("", "zk")]
        {
            let refusal = text.parse::<ServedStore>().expect_err(text).to_string();
            assert!(refusal.contains(expected), "{refusal}");
        }
    }
}
