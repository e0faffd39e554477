//! Waits until replicas have acknowledged a write.
//!
//! `WAIT` blocks its connection, so it gets a dedicated one. It covers all earlier writes: callers that arrive during
//! one `WAIT` share the next, and so wait for two at most.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use lock_core::Result;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority, locked};
use redis::{Cmd, Value};

use super::connect::Connector;
use super::connection::Connection;
use super::node::Node;
use super::server::{Servers, Traffic};
use crate::error::{self, CallError};
use crate::layout::record::millis;

const ACTION: &str = "waiting for replicas";

/// Writes the marker. `WAIT` covers the last write of its own connection, so that connection needs a replicated write.
/// `PEXPIRE` comes first because a server that is out of memory refuses `SET` unless the script has already written.
const WRITE_MARKER: &str = "redis.call('PEXPIRE', KEYS[1], 1000) return redis.call('SET', KEYS[1], '', 'PX', 1000)";

pub(crate) struct Replicas {
    connector: Connector,
    servers: Arc<Servers>,
    /// By address.
    masters: Mutex<HashMap<String, Arc<Master>>>,
}

struct Master {
    node: Arc<Node>,
    wait: Cmd,
    /// Takes the key of a marker. The reply is `None` if this server does not accept that key.
    batcher: Batcher<String, Option<u32>>,
}

impl Replicas {
    pub(super) fn new(connector: Connector, servers: Arc<Servers>) -> Replicas {
        Replicas { connector, servers, masters: Mutex::default() }
    }

    fn master(&self, connection: &Connection) -> Arc<Master> {
        let new = || {
            let connector = Connector { endpoint: connection.endpoint.clone(), ..self.connector.clone() };
            let node = Node::new(self.servers.get(connector, Traffic::Wait));
            let mut wait = redis::cmd("WAIT");
            wait.arg(self.connector.config.wait).arg(millis(self.connector.config.wait_timeout));
            Arc::new(Master { node: Arc::new(node), wait, batcher: Batcher::new("redis", usize::MAX) })
        };
        locked(&self.masters).entry(connection.endpoint.to_string()).or_insert_with(new).clone()
    }

    /// Counts the replicas that acknowledge everything written so far. Returns as soon as there are enough.
    pub(crate) fn count<'a>(&'a self, written_on: &'a Arc<Connection>, marker: String) -> BoxFuture<'a, Result<u32>> {
        Box::pin(async move {
            let master = self.master(written_on);
            if let Some(replicas) = Batcher::run(&master, marker, Priority::Normal).await? {
                return Ok(replicas);
            }
            // A migrating slot takes no marker. The connection that wrote needs none, but is blocked meanwhile.
            master.parse(master.node.within(ACTION, written_on, written_on.send(&master.wait, false)).await)
        })
    }
}

impl BatchExecutor for Master {
    type Op = String;
    type Reply = Option<u32>;

    fn batcher(&self) -> &Batcher<String, Option<u32>> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<String, Option<u32>>>) {
        // The first marker that the server accepts serves all the remaining callers.
        let mut answer = Ok(None);
        for pending in batch {
            if matches!(answer, Ok(None)) {
                answer = self.wait_with_key(&pending.op).await;
            }
            pending.reply.send(answer.clone());
        }
    }
}

impl Master {
    /// Returns `None` if the key's slot is migrating or has moved away.
    async fn wait_with_key(&self, key: &str) -> Result<Option<u32>> {
        let mut pipeline = redis::pipe();
        pipeline.cmd("EVAL").arg(WRITE_MARKER).arg(1).arg(key).add_command(self.wait.clone());
        let connection = self.node.connection().await?;
        match self.node.within(ACTION, &connection, connection.send_all(&pipeline)).await {
            Err(failure) if failure.redirection().is_some() => Ok(None),
            answer => self.parse(answer).map(Some),
        }
    }

    fn parse(&self, answer: Result<Value, CallError>) -> Result<u32> {
        let answer = answer.map_err(|failure| self.node.error(ACTION, failure))?;
        redis::from_redis_value(answer).map_err(|_| error::unexpected_reply(&self.node.name, ACTION))
    }
}
