//! [`Cluster`]: the nodes of a cluster, and redirections between them.
//!
//! `redis` has one retry count for redirections and broken connections, so it would resend a call that may have run.
//!
//! While a slot migrates, its node refuses a call that names an absent key, and a script that uses a key after deleting
//! it. Renewals and releases therefore retry with only the keys that exist. Grants, and the first run record of a job,
//! need absent keys and must wait.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use lock_core::kit::erased::TaskSet;
use lock_core::kit::{Backoff, ServerFailures, locked};
use lock_core::{Error, ErrorKind, Result};

use super::connect::Connector;
use super::connection::Reply;
use super::endpoint::Endpoint;
use super::node::{Node, run_detached};
use super::server::{Servers, Traffic};
use super::slot_map::SlotMap;
use crate::error::CallError;
use crate::layout::keys::SLOT_COUNT;
use crate::layout::script::Call;

/// The nodes of a cluster, and the cached slot map.
pub(crate) struct Cluster {
    connector: Connector,
    servers: Arc<Servers>,
    seeds: Vec<(String, u16)>,
    state: Mutex<Members>,
    /// Held while the slot map is read. Contains the last read.
    refreshing: tokio::sync::Mutex<Option<Refresh>>,
}

/// One read of the slot map.
struct Refresh {
    started: Instant,
    outcome: Result<()>,
}

#[derive(Default)]
struct Members {
    nodes: HashMap<(String, u16), Arc<Node>>,
    /// First slot, last slot and owner, in the order of slots.
    ranges: Vec<(u16, u16, Arc<Node>)>,
    /// The ranges may be out of date.
    stale: bool,
}

/// The number of redirections that a call follows before it backs off.
const MAX_REDIRECTIONS: usize = 5;
/// The first delay before a retry; it doubles each time.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(4);
const MAX_RETRY_PAUSE: Duration = Duration::from_millis(128);

impl Members {
    fn owner(&self, slot: u16) -> Option<Arc<Node>> {
        let at = self.ranges.partition_point(|(_, last, _)| *last < slot);
        self.ranges.get(at).filter(|(first, ..)| *first <= slot).map(|(.., node)| node.clone())
    }
}

impl Cluster {
    pub(crate) fn new(connector: Connector, servers: Arc<Servers>, seeds: Vec<(String, u16)>) -> Cluster {
        Cluster { connector, servers, seeds, state: Mutex::default(), refreshing: tokio::sync::Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, Members> {
        locked(&self.state)
    }

    /// Returns the node at an address that `source` reported. A node that does not know its own host reports an empty
    /// one, which stands for the host of `source`.
    fn node_at(&self, host: &str, port: u16, source: &Node) -> Arc<Node> {
        let host = match (host, source.endpoint()) {
            ("" | "?", Endpoint::Address(host, _)) => host,
            _ => host,
        };
        self.state().nodes.entry((host.to_owned(), port)).or_insert_with(|| self.new_node(host, port)).clone()
    }

    fn new_node(&self, host: &str, port: u16) -> Arc<Node> {
        Arc::new(Node::new(self.servers.get(self.connector.for_address(host, port), Traffic::Scripts)))
    }

    /// The cached owner of a slot.
    fn owner(&self, slot: u16) -> Option<Arc<Node>> {
        self.state().owner(slot)
    }

    /// Returns the owner of a slot, after refreshing the slot map if it may be stale.
    pub(crate) async fn node(self: &Arc<Self>, slot: u16) -> Result<Arc<Node>> {
        let known = {
            let state = self.state();
            if state.stale { None } else { state.owner(slot) }
        };
        if let Some(node) = known {
            return Ok(node);
        }
        self.refresh().await?;
        self.owner(slot).ok_or_else(|| {
            Error::refused(ErrorKind::Unavailable, format!("no cluster node serves slot {slot} of {SLOT_COUNT}"))
        })
    }

    /// Runs a call and follows redirections. A node that redirects, or whose slot is migrating or has no owner, has
    /// done nothing, so the call is retried within the response timeout.
    ///
    /// If the caller `may_split` the call, this returns `None` when a migration has split its keys between two nodes.
    pub(crate) async fn run(
        self: &Arc<Self>,
        call: &Call,
        may_split: bool,
        started: &AtomicBool,
    ) -> Result<Option<Reply>> {
        let deadline = Instant::now() + self.connector.config.response_timeout;
        let mut backoff = Backoff::new(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE);
        loop {
            let mut node = self.node(call.slot).await?;
            let failure = match self.follow_redirections(&mut node, call, started).await {
                Ok(reply) => return Ok(Some(reply)),
                Err(failure) => failure,
            };
            self.state().stale = true;
            let pause = backoff.next_delay();
            if may_split && failure.code() == "TRYAGAIN" {
                return Ok(None);
            }
            let was_not_run = matches!(failure.code(), "TRYAGAIN" | "CLUSTERDOWN" | "MOVED" | "ASK");
            let should_retry = was_not_run && Instant::now() + pause < deadline;
            if !should_retry {
                return Err(node.error(call.script.action, failure));
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Runs a call at `node`, and at each node to which it is redirected. `node` is then the last one that was asked.
    async fn follow_redirections(
        &self,
        node: &mut Arc<Node>,
        call: &Call,
        started: &AtomicBool,
    ) -> Result<Reply, CallError> {
        let mut asking = false;
        let mut redirections = 0;
        loop {
            let failure = match node.run_bounded(call, asking, started).await {
                Ok(reply) => return Ok(reply),
                Err(failure) => failure,
            };
            let Some((host, port)) = failure.redirection() else { return Err(failure) };
            if redirections == MAX_REDIRECTIONS {
                return Err(failure);
            }
            redirections += 1;
            *node = self.node_at(host, port, node);
            // `ASK` redirects only this call; `MOVED` means that the slot has a new owner.
            asking = failure.code() == "ASK";
            if !asking {
                self.state().stale = true;
            }
        }
    }

    /// All nodes that own slots.
    pub(crate) async fn masters(self: &Arc<Self>) -> Result<Vec<Arc<Node>>> {
        self.refresh().await?;
        let mut masters: Vec<Arc<Node>> = Vec::new();
        for (.., node) in &self.state().ranges {
            if !masters.iter().any(|known| Arc::ptr_eq(known, node)) {
                masters.push(node.clone());
            }
        }
        Ok(masters)
    }

    /// Reads the slot map. Callers that arrive before a poll begins share its outcome.
    fn refresh(self: &Arc<Self>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let cluster = self.clone();
            let called = Instant::now();
            let reading = Box::pin(async move {
                let mut last = cluster.refreshing.lock().await;
                if let Some(refresh) = &*last
                    && refresh.started > called
                {
                    return refresh.outcome.clone();
                }
                let started = Instant::now();
                let outcome = cluster.poll_members().await.map(|(map, source)| cluster.install(map, &source));
                *last = Some(Refresh { started, outcome: outcome.clone() });
                outcome
            });
            run_detached("reading the slot map", None, reading).await
        })
    }

    /// The nodes that own slots, and the seeds.
    fn known_nodes(&self) -> Vec<Arc<Node>> {
        let masters = locked(&self.servers.cluster_masters).clone();
        let mut state = self.state();
        for (host, port) in self.seeds.iter().chain(&masters) {
            state.nodes.entry((host.clone(), *port)).or_insert_with(|| self.new_node(host, *port));
        }
        state.nodes.values().cloned().collect()
    }

    /// Queries all known nodes concurrently, and returns the best slot map and its source. Polling stops when more than
    /// half of the nodes have returned a complete map. Since some nodes may be down, one complete map is enough after
    /// half of the connect timeout.
    async fn poll_members(&self) -> Result<(SlotMap, Arc<Node>)> {
        let known = self.known_nodes();
        let count = known.len();
        let straggler_timeout = tokio::time::sleep(self.connector.config.connect_timeout / 2);
        let mut queries = TaskSet::default();
        for node in known {
            queries.spawn(async move { SlotMap::query(&node).await.map(|map| (map, node)) });
        }
        let mut failures = ServerFailures::default();
        let mut best: Option<(SlotMap, Arc<Node>)> = None;
        let mut complete = 0;
        tokio::pin!(straggler_timeout);
        while complete <= count / 2 {
            let answer = tokio::select! {
                answer = queries.join_next() => answer,
                () = &mut straggler_timeout, if complete > 0 => None,
            };
            match answer {
                Some(Ok(Ok((map, node)))) => {
                    complete += usize::from(map.is_complete());
                    if best.as_ref().is_none_or(|(best, _)| map.is_newer_than(best)) {
                        best = Some((map, node));
                    }
                }
                Some(Ok(Err(error))) => failures.add(error),
                Some(Err(_)) => {}
                None => break,
            }
        }
        let unreachable = || Error::refused(ErrorKind::Unavailable, "no cluster node is reachable");
        best.ok_or_else(|| failures.into_error().unwrap_or_else(unreachable))
    }

    /// Installs the slot map from `source`, and drops the nodes that are neither slot owners nor seeds.
    fn install(&self, map: SlotMap, source: &Node) {
        let mut ranges: Vec<_> = map
            .ranges
            .into_iter()
            .map(|(first, last, host, port)| (first, last, self.node_at(&host, port, source)))
            .collect();
        ranges.sort_by_key(|(first, ..)| *first);
        let mut state = self.state();
        let mut masters = Vec::new();
        state.nodes.retain(|address, node| {
            let is_master = ranges.iter().any(|(.., owner)| Arc::ptr_eq(owner, node));
            if is_master {
                masters.push(address.clone());
            }
            is_master || self.seeds.contains(address)
        });
        *locked(&self.servers.cluster_masters) = masters;
        state.ranges = ranges;
        state.stale = false;
    }
}
