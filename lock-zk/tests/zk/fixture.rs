//! Test fixtures: a shared server, stores, clients and waiters.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Clock, LockGuard, LockName, LockStore, Locks, Registry, Result};
pub(crate) use lock_testkit::fixture::{
    notification, secs, shared_zookeeper as shared_server, start_waiting, unique_name,
};
use lock_testkit::{Proxy, Server as _, ZooKeeper};
use lock_zk::{ZkConfig, ZkDriver, ZkStore};
use tokio::task::JoinHandle;
use zookeeper_client::{Acl, AuthId, Client, Permission};

/// Returns a proxy to the shared server, for one test's network faults.
pub(crate) fn shared_server_proxy() -> Proxy {
    Proxy::to(shared_server().ports()[0])
}

/// The endpoints for a client that connects through this proxy.
pub(crate) fn through(proxy: &Proxy) -> Vec<String> {
    vec![format!("127.0.0.1:{}", proxy.port())]
}

pub(crate) fn config(endpoints: Vec<String>) -> ZkConfig {
    let mut config = ZkConfig::new(endpoints, "/app");
    config.tick = Some(ZooKeeper::TICK);
    config
}

pub(crate) async fn store(endpoints: Vec<String>) -> Arc<ZkStore> {
    Arc::new(ZkStore::connect(config(endpoints), &Clock::system()).await.unwrap())
}

pub(crate) async fn open_url(url: &str) -> Result<Arc<dyn LockStore>> {
    Registry::new().with(ZkDriver).open(&url.parse()?, &Clock::system()).await
}

pub(crate) fn locks_on(store: &Arc<ZkStore>, ttl: Duration) -> Locks {
    Locks::builder_of(store.clone()).ttl(ttl).build()
}

pub(crate) async fn locks(endpoints: Vec<String>, ttl: Duration) -> Locks {
    locks_on(&store(endpoints).await, ttl)
}

/// Another program's client.
pub(crate) async fn client(zookeeper: &ZooKeeper) -> Client {
    Client::connector().with_session_timeout(secs(60)).connect(&zookeeper.endpoints().join(",")).await.unwrap()
}

/// The server property that creates the account of [`administrator`].
pub(crate) const SUPERUSER: &str =
    "zookeeper.DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

/// A client of a server that was started with [`SUPERUSER`].
pub(crate) async fn administrator(zookeeper: &ZooKeeper) -> Client {
    let connector = Client::connector().with_session_timeout(secs(60)).with_auth("digest", b"super:secret");
    connector.connect(&zookeeper.endpoints().join(",")).await.unwrap()
}

/// An ACL for the login `app:secret` alone.
pub(crate) fn for_app(permission: Permission) -> [Acl; 1] {
    [Acl::new(permission, AuthId::new("digest", "app:F6Y+U5gIoCbNNoLQExmvxRFeatA="))]
}

/// The paths of a lock's entries, as any client sees them, in the order of their creation.
pub(crate) async fn nodes(client: &Client, name: &str) -> Vec<String> {
    let dir = format!("/app/{name}");
    client.sync(&dir).await.unwrap();
    match client.list_children(&dir).await {
        Ok(mut children) => {
            let number = |child: &String| child[child.len().saturating_sub(10)..].to_owned();
            children.sort_unstable_by_key(number);
            children.into_iter().map(|child| format!("{dir}/{child}")).collect()
        }
        Err(zookeeper_client::Error::NoNode) => Vec::new(),
        Err(error) => panic!("{error}"),
    }
}

/// The session of the node with this path.
pub(crate) async fn session_of(client: &Client, path: &str) -> i64 {
    client.check_stat(path).await.unwrap().unwrap().ephemeral_owner
}

/// Starts a waiting writer, and returns once its `on_wait` callback has run.
pub(crate) async fn start_writing(locks: &Locks, name: &LockName) -> JoinHandle<Result<LockGuard>> {
    let (on_wait, waits) = notification();
    let waiter = tokio::spawn(locks.rw_lock(name).on_wait(on_wait).write());
    waits.await;
    waiter
}
