//! One server, and its shared connection.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use futures_util::FutureExt as _;
use lock_core::kit::{Batcher, locked};
use lock_core::{Effect, Error, ErrorKind, Result, Retention};
use redis::{Pipeline, RedisResult, Value};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::connect::Connector;
use super::connection::{Connection, Reply};
use super::watch::{Channel, Subscriptions};
use crate::error::{self, CallError};
use crate::layout::script::{AT_CONNECT, Call};
use crate::layout::server_info::ServerInfo;

/// The most unbatched script calls in flight per server, which is a few milliseconds of work.
const MAX_IN_FLIGHT: usize = 256;
/// The most channels in one `SUBSCRIBE`.
const MAX_SUBSCRIBE_BATCH: usize = 512;

/// One server, with a connection that all callers share and that is reopened when needed. A call is resent only if
/// the server has refused it.
pub(crate) struct Node {
    pub(super) connector: Connector,
    /// The server's name in error messages.
    pub(crate) name: String,
    response_timeout: Duration,
    current: Mutex<Option<Arc<Connection>>>,
    /// Held while connecting, and keeps the last failure with its time. `SingleFlight` does not fit, because it
    /// would tie the connection to the background runtime.
    connecting: tokio::sync::Mutex<Option<(Instant, Error)>>,
    pub(super) subscribing: Batcher<String, Arc<Channel>>,
    permits: Semaphore,
    /// Separate, so that a burst of requests cannot delay a renewal.
    renewal_permits: Semaphore,
    /// Whether to check the server and load the scripts on connecting.
    runs_scripts: bool,
}

impl Node {
    pub(super) fn new(connector: Connector) -> Node {
        Node {
            name: connector.endpoint.to_string(),
            response_timeout: connector.config.response_timeout,
            connector,
            current: Mutex::default(),
            connecting: tokio::sync::Mutex::default(),
            subscribing: Batcher::new("redis", MAX_SUBSCRIBE_BATCH),
            permits: Semaphore::new(MAX_IN_FLIGHT),
            renewal_permits: Semaphore::new(MAX_IN_FLIGHT),
            runs_scripts: true,
        }
    }

    /// A node for `WAIT`, on a server that has already been checked.
    pub(super) fn for_wait(connector: Connector) -> Node {
        let response_timeout = connector.config.response_timeout + connector.config.wait_timeout;
        Node { response_timeout, runs_scripts: false, ..Node::new(connector) }
    }

    pub(super) fn error(&self, action: &'static str, failure: CallError) -> Error {
        match failure {
            CallError::Converted(error) => error,
            CallError::Redis(error) => error::classify(&self.name, action, error),
        }
    }

    pub(super) fn live_connection(&self) -> Option<Arc<Connection>> {
        locked(&self.current).as_ref().filter(|connection| !connection.subscriptions.is_closed()).cloned()
    }

    /// Returns the connection, and opens it if necessary.
    pub(crate) async fn connection(self: &Arc<Self>) -> Result<Arc<Connection>> {
        match self.live_connection() {
            Some(connection) => Ok(connection),
            None => self.connect_shared(Instant::now()).await,
        }
    }

    /// Connects for a caller that arrived at `arrived_at`. An attempt that failed later counts as this caller's
    /// failure too, so that concurrent callers do not try one after the other.
    async fn connect_shared(self: &Arc<Self>, arrived_at: Instant) -> Result<Arc<Connection>> {
        let node = self.clone();
        let connecting = async move {
            let mut last_failure = node.connecting.lock().await;
            if let Some(connection) = node.live_connection() {
                return Ok(connection);
            }
            if let Some((_, error)) = last_failure.as_ref().filter(|(when, _)| *when > arrived_at) {
                return Err(error.clone());
            }
            let connected = node.connect().await;
            *last_failure = connected.as_ref().err().map(|error| (Instant::now(), error.clone()));
            connected.inspect(|connection| {
                *locked(&node.current) = Some(connection.clone());
                node.connector.shared.add(&node.name, node.runs_scripts, connection);
            })
        };
        match run_detached("connecting", None, connecting.boxed()).await {
            // It is not kept, because the runtime that drives it may stall.
            Err(error) if error::may_be_full(&error) => {
                self.connector.shared.find(&self.name, self.runs_scripts).ok_or(error)
            }
            connected => connected,
        }
    }

    async fn connect(&self) -> Result<Arc<Connection>> {
        let (subscriptions, primary) = (Arc::new(Subscriptions::default()), self.connector.primary.as_deref());
        let announcements = primary.map_or(0, |primary| primary.announcements());
        let (handle, endpoint) = self.connector.connect(subscriptions.clone()).await?;
        let connection = Arc::new(Connection { handle, endpoint, subscriptions, retention: OnceLock::new() });
        if self.runs_scripts {
            let run_id = self.prepare(&connection).await?.run_id;
            let Connection { endpoint, subscriptions, .. } = &*connection;
            if primary.is_some_and(|primary| !primary.admit(announcements, endpoint, run_id, subscriptions)) {
                let text = format!("{}: the master changed while connecting", self.name);
                return Err(Error::refused(ErrorKind::Unavailable, text));
            }
        } else if let Some(primary) = primary {
            primary.add(&connection.subscriptions);
        }
        Ok(connection)
    }

    /// Reads the server's state and settings, and loads the scripts, in one round trip.
    async fn prepare(&self, connection: &Arc<Connection>) -> Result<ServerInfo> {
        const ACTION: &str = "inspecting the server and loading scripts";
        let (mut pipeline, config) = (ServerInfo::queries(), &self.connector.config);
        let query_count = pipeline.len();
        for script in AT_CONNECT {
            pipeline.cmd("SCRIPT").arg("LOAD").arg(&*script.text());
        }
        let answers = self.within(ACTION, connection, connection.send_pipeline(&pipeline)).await;
        let mut answers = answers.map_err(|failure| self.error(ACTION, failure))?;
        let loaded = answers.split_off(query_count.min(answers.len()));
        // A refused query is not an error: that server has no known retention, and no vote in a quorum.
        let server = ServerInfo::parse(&self.name, answers);
        match server.mode.as_deref() {
            Some("cluster") if !config.is_cluster() => {
                return Err(Error::invalid_config(self.connector.endpoint.cluster_hint()));
            }
            Some("sentinel") => {
                let text = format!("{} is a sentinel; use redis-sentinel://HOST,HOST,HOST/SERVICE", self.name);
                return Err(Error::invalid_config(text));
            }
            _ => {}
        }
        // The application's connection can reconnect unnoticed, so the server's uptime proves nothing there.
        let is_known = |retention: &Retention| self.connector.own.is_none() || *retention == Retention::Complete;
        if let Some(retention) = server.retention(config.durable).filter(is_known) {
            let _ = connection.retention.set((retention, Instant::now()));
        }
        Value::Array(loaded).extract_error().map_err(|error| error::classify(&self.name, ACTION, error))?;
        Ok(server)
    }

    /// Runs a script; the caller limits the calls in flight. `asking` is for the target of a slot migration.
    pub(super) async fn run(
        self: &Arc<Self>,
        call: &Call,
        asking: bool,
        queued_at: Option<Instant>,
    ) -> Result<Reply, CallError> {
        // Rare paths are boxed to keep this future small, since every lock operation creates one.
        let mut connection = match self.live_connection() {
            Some(connection) => connection,
            None => Box::pin(self.connect_shared(queued_at.unwrap_or_else(Instant::now))).await?,
        };
        let action = call.script.action;
        let mut answer = self.within(action, &connection, connection.send(&call.command, asking)).await;
        if answer.as_ref().is_err_and(|failure| failure.code() == "NOSCRIPT") {
            answer = Box::pin(self.run_as_text(&connection, call, asking)).await;
        }
        // A replica has refused the call. The address may lead to the new master by now.
        if !asking && matches!(&answer, Err(CallError::Redis(error)) if error::is_read_only(error)) {
            connection = Box::pin(self.connection()).await?;
            answer = Box::pin(self.run_as_text(&connection, call, false)).await;
        }
        Ok(Reply { value: answer?, connection, slot: call.slot, action })
    }

    async fn run_as_text(&self, connection: &Arc<Connection>, call: &Call, asking: bool) -> Result<Value, CallError> {
        self.within(call.script.action, connection, connection.send(&call.to_eval(), asking)).await
    }

    /// Waits for a permit, sets `started`, and runs a script.
    pub(super) async fn run_bounded(
        self: &Arc<Self>,
        call: &Call,
        asking: bool,
        started: &AtomicBool,
    ) -> Result<Reply, CallError> {
        let queued_at = Instant::now();
        let _permit = if call.is_renewal() { &self.renewal_permits } else { &self.permits }.acquire().await;
        started.store(true, Ordering::Release);
        self.run(call, asking, Some(queued_at)).await
    }

    /// Runs plain commands. Server errors are returned among the replies.
    pub(super) async fn commands(self: &Arc<Self>, action: &'static str, pipeline: &Pipeline) -> Result<Vec<Value>> {
        let connection = self.connection().await?;
        let answers = self.within(action, &connection, connection.send_pipeline(pipeline)).await;
        answers.map_err(|failure| self.error(action, failure))
    }

    /// The server's state and settings, as far as this user may read them.
    pub(crate) async fn server_info(self: &Arc<Self>) -> Result<ServerInfo> {
        let asked = SystemTime::now();
        Ok(ServerInfo::read(&self.name, asked, self.commands("inspecting the server", &ServerInfo::queries()).await?))
    }

    /// Runs `call` within the response timeout, and retires the connection if it has become useless.
    pub(super) fn within<T>(
        &self,
        action: &'static str,
        connection: &Arc<Connection>,
        call: impl Future<Output = RedisResult<T>>,
    ) -> impl Future<Output = Result<T, CallError>> {
        // An `async fn` would store `call` twice.
        tokio::time::timeout(self.response_timeout, call).map(move |outcome| match outcome {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                if error::is_read_only(&error)
                    && !connection.subscriptions.is_closed()
                    && let Some(primary) = &self.connector.primary
                {
                    primary.leave();
                }
                if error::ends_connection(&error) {
                    self.retire(connection);
                }
                Err(CallError::Redis(error))
            }
            Err(_) => {
                self.retire(connection);
                Err(Error::no_answer(format_args!("{}: {action}", self.name), self.response_timeout, Effect::Unknown)
                    .into())
            }
        })
    }

    /// Stops using a connection, and wakes its waiters so that they retry.
    fn retire(&self, connection: &Arc<Connection>) {
        locked(&self.current).take_if(|current| Arc::ptr_eq(current, connection));
        connection.subscriptions.close();
    }
}

/// Runs `work` in a task of the current runtime, so that it finishes even if the caller is dropped or not polled.
/// With a `started` flag, dropping the caller aborts the work until the work has set that flag.
pub(super) async fn run_detached<T: Send + 'static>(
    action: &'static str,
    started: Option<Arc<AtomicBool>>,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let mut task = Task { handle: tokio::spawn(work), started };
    (&mut task.handle).await.unwrap_or_else(|_| {
        let text = format!("redis: the runtime shut down while {action}; the outcome is unknown");
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    })
}

struct Task<T> {
    handle: JoinHandle<T>,
    started: Option<Arc<AtomicBool>>,
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if self.started.as_ref().is_some_and(|started| !started.load(Ordering::Acquire)) {
            self.handle.abort();
        }
    }
}
