//! Shared servers, lock handles, and raw access to keys.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use lock_consul::{ConsulConfig, ConsulDriver, ConsulStore};
use lock_core::{Clock, LockStore, Locks, Registry, Result};
pub(crate) use lock_testkit::fixture::{secs, unique_name};
use lock_testkit::{Consul, ConsulServer};

/// A server shared by all tests that inject no faults.
pub(crate) fn shared_server() -> &'static Consul {
    static SHARED: OnceLock<Consul> = OnceLock::new();
    SHARED.get_or_init(|| Consul::start(1))
}

/// One server with ACLs, shared likewise.
pub(crate) fn shared_acl_server() -> &'static Consul {
    static SHARED: OnceLock<Consul> = OnceLock::new();
    SHARED.get_or_init(|| Consul::start_with_acl(1))
}

/// The privileges of the first release, which do not include the node of the sessions.
pub(crate) const FIRST_RELEASE_PRIVILEGES: &str = r#"
    key_prefix "app/" { policy = "write" }
    session_prefix "" { policy = "write" }
    agent_prefix "" { policy = "read" }"#;

pub(crate) async fn open(url: &str) -> Result<Arc<dyn LockStore>> {
    Registry::new().with(ConsulDriver).open(&url.parse()?, &Clock::system()).await
}

/// Locks at `consul://{place}`, with timeouts for a busy machine.
pub(crate) async fn locks_at(place: &str) -> Locks {
    let separator = if place.contains('?') { '&' } else { '?' };
    let url = format!("consul://{place}{separator}response_timeout=10s&connect_timeout=10s");
    Locks::builder_of(open(&url).await.unwrap()).build()
}

pub(crate) fn port(endpoint: &str) -> u16 {
    endpoint.rsplit(':').next().unwrap().parse().unwrap()
}

/// Waits until the leader has removed this agent's node from the catalog. An agent that is stopping may
/// register it once more, but without the leader's health check.
pub(crate) fn wait_for_removal(server: &ConsulServer, node: &str) {
    let read = || server.http("GET", &format!("/v1/health/node/{node}?consistent"), "");
    lock_testkit::until("the removal of a node", || read().filter(|(_, checks)| checks.trim() == "[]"));
}

pub(crate) async fn store(endpoints: Vec<String>) -> ConsulStore {
    let mut config = ConsulConfig::new(endpoints);
    // Generous, for a busy machine.
    config.response_timeout = secs(10);
    ConsulStore::connect(config, &Clock::system()).await.unwrap()
}

pub(crate) async fn locks(endpoints: Vec<String>, ttl: Duration) -> Locks {
    Locks::builder(store(endpoints).await).ttl(ttl).build()
}

/// Lists the keys with this prefix through the HTTP API.
pub(crate) fn keys(server: &ConsulServer, prefix: &str) -> Vec<String> {
    let (_, list) = server.http("GET", &format!("/v1/kv/{prefix}?keys&consistent"), "").unwrap();
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// The value of a key.
pub(crate) fn value(server: &ConsulServer, key: &str) -> String {
    server.http("GET", &format!("/v1/kv/{key}?raw&consistent"), "").unwrap().1
}
