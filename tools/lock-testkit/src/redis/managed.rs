//! [`ManagedRedis`]: local imitations of managed services.

use super::server::RedisServer;
use crate::{Authority, free_port, until};

/// A local server with the restrictions of a managed service.
#[derive(Debug)]
pub struct ManagedRedis {
    url: String,
    _server: RedisServer,
    _authority: Option<Authority>,
}

/// The administrative commands that all these services remove.
const REMOVED: &str = "CONFIG DEBUG MIGRATE BGSAVE BGREWRITEAOF SAVE SHUTDOWN REPLICAOF";

impl ManagedRedis {
    /// Imitates Amazon ElastiCache or Azure Cache: TLS, a password, `volatile-lru`, and no `CONFIG`.
    #[track_caller]
    pub fn like_elasticache() -> ManagedRedis {
        let (authority, port) = (Authority::new(), free_port().to_string());
        authority.sign("server", "IP:127.0.0.1");
        let [ca, certificate, key] = ["ca.pem", "server.pem", "server.key"].map(|name| authority.file(name));
        let mut settings = without("SLAVEOF SYNC PSYNC MODULE");
        settings.extend(["--maxmemory-policy", "volatile-lru", "--maxmemory", "100mb", "--requirepass", "secret"]);
        settings.extend(["--tls-port", &port, "--tls-cert-file", &certificate, "--tls-key-file", &key]);
        settings.extend(["--tls-auth-clients", "no"]);
        let url = format!("rediss://:secret@127.0.0.1:{port}?ca={ca}&");
        ManagedRedis { url, _server: RedisServer::start(&settings), _authority: Some(authority) }
    }

    /// Imitates Google Memorystore: no `CONFIG`, `ACL`, `CLIENT`, `CLUSTER` or `COMMAND`.
    #[track_caller]
    pub fn like_memorystore() -> ManagedRedis {
        let server = RedisServer::start(&without("ACL CLIENT CLUSTER COMMAND LASTSAVE MONITOR OBJECT"));
        ManagedRedis { url: server.url() + "?", _server: server, _authority: None }
    }

    /// Imitates Amazon MemoryDB: a cluster of one shard, and a user who may not run `CONFIG`.
    #[track_caller]
    pub fn like_memorydb() -> ManagedRedis {
        let settings = format!(
            "--cluster-enabled yes --cluster-port {} --cluster-announce-ip 127.0.0.1 \
             --user app on >secret ~* &* +@all -config -debug -module -save -bgsave",
            free_port()
        );
        let server = RedisServer::start(&settings.split(' ').collect::<Vec<_>>());
        server.cli(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        until("a working cluster", || server.cli(&["CLUSTER", "INFO"]).contains("cluster_state:ok").then_some(()));
        let url = format!("redis-cluster://app:secret@127.0.0.1:{}?", server.port());
        ManagedRedis { url, _server: server, _authority: None }
    }

    /// Its URL with these parameters, such as `durable=true&prefix=app:`.
    pub fn url_with(&self, parameters: &str) -> String {
        format!("{}{parameters}", self.url).trim_end_matches(['?', '&']).to_owned()
    }
}

/// Settings that remove these commands too.
fn without(commands: &str) -> Vec<&str> {
    REMOVED.split(' ').chain(commands.split(' ')).flat_map(|command| ["--rename-command", command, ""]).collect()
}
