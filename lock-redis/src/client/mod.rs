//! Connections, TLS, login, failover and cluster routing.
//!
//! The `redis` crate's cluster client and connection manager are not used for routing or reconnecting. A call that
//! may have run must never be resent, and each reply must be traceable to the connection that carried it.

mod advice;
mod cluster;
pub(crate) mod connect;
pub(crate) mod connection;
mod endpoint;
pub(crate) mod failover;
mod node;
#[cfg(feature = "redis-connection")]
pub(crate) mod own_connection;
mod primary;
mod replicas;
pub(crate) mod server;
mod slot_map;
mod subscribe;
mod tls;
pub(crate) mod watch;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use futures_util::future::BoxFuture;
use lock_core::{Error, ErrorKind, Result};

use self::cluster::Cluster;
use self::connect::Connector;
use self::connection::Reply;
use self::node::{Node, run_detached};
use self::replicas::Replicas;
use self::server::{Servers, Traffic};
use crate::config::Topology;
use crate::error::{self, CallError};
use crate::layout::script::Call;

/// Keys that one `SCAN` visits, matching or not. The server is blocked for these few milliseconds.
const SCAN_STEP: usize = 4_000;

/// One runtime's access to the servers.
pub(crate) struct Client {
    nodes: Nodes,
    pub(crate) replicas: Replicas,
}

#[derive(Clone)]
enum Nodes {
    Single(Arc<Node>),
    Cluster(Arc<Cluster>),
}

impl Client {
    pub(crate) fn new(connector: &Connector, servers: &Arc<Servers>) -> Client {
        let nodes = match &connector.config.topology {
            Topology::Cluster(seeds) => {
                Nodes::Cluster(Arc::new(Cluster::new(connector.clone(), servers.clone(), seeds.clone())))
            }
            _ => Nodes::Single(Arc::new(Node::new(servers.get(connector.clone(), Traffic::Scripts)))),
        };
        Client { nodes, replicas: Replicas::new(connector.clone(), servers.clone()) }
    }

    /// The last known owner of a slot.
    pub(crate) async fn node(&self, slot: u16) -> Result<Arc<Node>> {
        match &self.nodes {
            Nodes::Single(node) => Ok(node.clone()),
            Nodes::Cluster(cluster) => cluster.node(slot).await,
        }
    }

    /// All nodes that own slots.
    pub(crate) fn masters(&self) -> BoxFuture<'_, Result<Vec<Arc<Node>>>> {
        Box::pin(async move {
            match &self.nodes {
                Nodes::Single(node) => Ok(vec![node.clone()]),
                Nodes::Cluster(cluster) => cluster.masters().await,
            }
        })
    }

    /// Runs a call once the server's limit of calls in flight allows it. While its slot is migrating or has no
    /// owner, the call is retried within the response timeout.
    pub(crate) fn run(&self, call: Call) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            self.dispatch(call, false).await?.ok_or_else(|| {
                Error::refused(ErrorKind::Unavailable, "the keys of a lock are split between two cluster nodes")
            })
        })
    }

    /// Like [`run`](Client::run), but returns `None` instead of retrying if a migration has split the call's keys
    /// between two nodes. The call has then not run.
    pub(crate) fn run_splittable(&self, call: Call) -> BoxFuture<'_, Result<Option<Reply>>> {
        let may_split = call.key_count > 1;
        Box::pin(self.dispatch(call, may_split))
    }

    /// Like [`run_splittable`](Client::run_splittable), for a caller that limits the calls in flight per slot. On a
    /// single server that is enough, so the call needs no permit and no task. `queued_at` is set for a queued call.
    pub(crate) async fn run_limited(&self, call: Call, queued_at: Option<Instant>) -> Result<Option<Reply>> {
        match &self.nodes {
            Nodes::Single(node) => single_outcome(node, &call, node.run(&call, false, queued_at).await),
            Nodes::Cluster(_) => self.run_splittable(call).await,
        }
    }

    /// Runs a call in its own task, so that a caller that is not polled holds no permit.
    async fn dispatch(&self, call: Call, may_split: bool) -> Result<Option<Reply>> {
        let nodes = self.nodes.clone();
        let started = Arc::new(AtomicBool::new(false));
        let action = call.script.action;
        let has_started = started.clone();
        let running = Box::pin(async move {
            match nodes {
                Nodes::Single(node) => single_outcome(&node, &call, node.run_bounded(&call, false, &started).await),
                Nodes::Cluster(cluster) => cluster.run(&call, may_split, &started).await,
            }
        });
        run_detached(action, Some(has_started), running).await
    }

    /// Visits the keys that match `pattern`, on all masters.
    pub(crate) fn scan<'a>(
        &'a self,
        pattern: &'a str,
        visit: &'a mut (dyn FnMut(&[u8]) + Send),
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            const ACTION: &str = "listing locks";
            for node in self.masters().await? {
                let mut cursor = Some(0);
                while let Some(at) = cursor {
                    let mut scan = redis::cmd("SCAN");
                    scan.arg(at).arg("MATCH").arg(pattern).arg("COUNT").arg(SCAN_STEP);
                    let connection = node.connection().await?;
                    let page = node.within(ACTION, &connection, connection.send(&scan, false)).await;
                    let page = redis::from_redis_value(page.map_err(|failure| node.error(ACTION, failure))?);
                    let (next, keys): (u64, Vec<Vec<u8>>) =
                        page.map_err(|_| error::unexpected_reply(&node.name, ACTION))?;
                    for key in &keys {
                        visit(key);
                    }
                    cursor = (next != 0).then_some(next);
                }
            }
            Ok(())
        })
    }
}

fn single_outcome(node: &Node, call: &Call, outcome: Result<Reply, CallError>) -> Result<Option<Reply>> {
    outcome.map(Some).map_err(|failure| match failure.code() {
        "MOVED" | "ASK" | "CLUSTERDOWN" => advice::cluster_node(node.config(), node.endpoint()),
        "CROSSSLOT" => advice::sharded(node.config(), node.endpoint()),
        _ => node.error(call.script.action, failure),
    })
}
