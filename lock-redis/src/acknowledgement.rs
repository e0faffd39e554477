//! [`Acknowledgement`]: waits until replicas have what was written (`WAIT`).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lock_core::Result;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority};
use redis::{Cmd, Value};

use crate::config::RedisConfig;
use crate::connection::Connection;
use crate::connector::Connector;
use crate::endpoint::Endpoint;
use crate::error;
use crate::node::Node;
use crate::value::millis;

/// Waits until replicas have what was written (`WAIT`). It has connections of its own, since a
/// server answers nothing else on a connection that waits.
///
/// One `WAIT` covers all that was written before it. Callers that arrive during one share the next,
/// and so wait for two of them at most, however many there are.
#[derive(Debug)]
pub(crate) struct Acknowledgement {
    required: u32,
    timeout: Duration,
    response_timeout: Duration,
    connector: Connector,
    /// By address.
    servers: Mutex<HashMap<String, Arc<ServerAcks>>>,
}

/// The acknowledgements of one server.
#[derive(Debug)]
struct ServerAcks {
    node: Arc<Node>,
    /// By the key of the marker that is written. The reply is `None` if this server does not accept that key.
    batcher: Batcher<String, Option<u32>>,
    required: u32,
    timeout: Duration,
}

const ACTION: &str = "waiting for replicas";

/// Writes the marker. `WAIT` covers the last write of its own connection, which must be one that
/// goes to replicas. The `PEXPIRE` comes first because a server without memory refuses a `SET` except
/// after a write that cannot take more.
const WRITE_MARKER: &str = "redis.call('PEXPIRE', KEYS[1], 1000) return redis.call('SET', KEYS[1], '', 'PX', 1000)";

impl Acknowledgement {
    /// `None` if no replica has to acknowledge.
    pub(crate) fn new(config: &RedisConfig, connector: &Connector) -> Option<Acknowledgement> {
        (config.wait > 0).then(|| Acknowledgement {
            required: config.wait,
            timeout: config.wait_timeout,
            response_timeout: config.response_timeout,
            connector: connector.clone(),
            servers: Mutex::default(),
        })
    }

    /// Number of replicas that must acknowledge.
    pub(crate) fn required(&self) -> u32 {
        self.required
    }

    /// Time limit for the acknowledgement.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    fn server(&self, endpoint: &Endpoint) -> Arc<ServerAcks> {
        let mut servers = self.servers.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || {
            let node =
                Node::for_commands(self.connector.for_endpoint(endpoint.clone()), self.response_timeout + self.timeout);
            // One `WAIT` serves any number of callers.
            let (node, batcher) = (Arc::new(node), Batcher::new("redis", usize::MAX));
            Arc::new(ServerAcks { node, batcher, required: self.required, timeout: self.timeout })
        };
        servers.entry(endpoint.to_string()).or_insert_with(new).clone()
    }

    /// Connects to the server that this connection leads to.
    ///
    /// # Errors
    ///
    /// As for connecting.
    pub(crate) async fn connect(&self, granted_on: &Connection) -> Result<()> {
        self.server(&granted_on.endpoint).node.connection().await.map(drop)
    }

    /// Number of replicas that acknowledge everything written before this call; the wait ends at
    /// the required number.
    ///
    /// # Errors
    ///
    /// As for a call.
    pub(crate) async fn count(&self, granted_on: &Arc<Connection>, key: String) -> Result<u32> {
        let server = self.server(&granted_on.endpoint);
        if let Some(replicas) = Batcher::run(&server, key, Priority::Normal).await? {
            return Ok(replicas);
        }
        // A migrating slot takes no marker. The connection that wrote needs none, but is blocked meanwhile.
        let answer = server.node.within(ACTION, granted_on, granted_on.send(&server.wait_command())).await;
        server.replicas_in(answer.map_err(|failure| server.node.error(ACTION, failure))?)
    }
}

impl BatchExecutor for ServerAcks {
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

impl ServerAcks {
    /// One acknowledgement; `None` if the key's slot is migrating or has moved away.
    async fn wait_with_key(&self, key: &str) -> Result<Option<u32>> {
        let mut pipeline = redis::pipe();
        pipeline.cmd("EVAL").arg(WRITE_MARKER).arg(1).arg(key).add_command(self.wait_command());
        match self.node.commands_or_error(ACTION, &pipeline).await {
            Ok(mut answers) => self.replicas_in(answers.pop().unwrap_or(Value::Nil)).map(Some),
            Err(failure) if failure.redirection().is_some() => Ok(None),
            Err(failure) => Err(self.node.error(ACTION, failure)),
        }
    }

    fn wait_command(&self) -> Cmd {
        let mut wait = redis::cmd("WAIT");
        wait.arg(self.required).arg(millis(self.timeout));
        wait
    }

    fn replicas_in(&self, answer: Value) -> Result<u32> {
        redis::from_redis_value(answer).map_err(|_| error::unexpected_reply(self.node.name(), ACTION))
    }
}
