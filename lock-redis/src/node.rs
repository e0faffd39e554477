//! [`Node`]: one server, with a connection that is made again when needed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use futures_util::FutureExt as _;
use lock_core::kit::Batcher;
use lock_core::{Effect, Error, ErrorKind, Result, Retention};
use redis::{Cmd, Pipeline, RedisError, Value};
use tokio::sync::Semaphore;
use tokio::time::{error::Elapsed, timeout};

use crate::connection::Connection;
use crate::connector::Connector;
use crate::detached::{StartFlag, run_detached};
use crate::endpoint::Endpoint;
use crate::error::{self, CallError};
use crate::primary::Primary;
use crate::script::Script;
use crate::script_call::{ScriptCall, has_hash, set_hash};
use crate::server_info::ServerInfo;
use crate::subscriptions::{Channel, Subscriptions};

/// One server, with a connection that all callers share and that is made again when needed.
/// A call is sent again only if the server has refused it.
#[derive(Debug)]
pub(crate) struct Node {
    connector: Connector,
    name: String,
    response_timeout: Duration,
    current: Mutex<Option<Arc<Connection>>>,
    /// Held while one task connects. The last failure, and when it was noted, is shared by all who
    /// waited for that task.
    connecting: tokio::sync::Mutex<Option<(Instant, Error)>>,
    /// Channels to subscribe to.
    pub(crate) subscribing: Batcher<String, Arc<Channel>>,
    /// Bounds the script calls in flight, except those of the batcher, which has a bound of its
    /// own.
    permits: Semaphore,
    /// The same for renewals: a held lock must not wait for a crowd of requests.
    renewal_permits: Semaphore,
    /// True if scripts run here: then the server is checked and the scripts are loaded at connect.
    runs_scripts: bool,
}

/// Limit of script calls in flight at one server, besides the batcher's: a few milliseconds of
/// work.
const MAX_IN_FLIGHT: usize = 256;
/// Limit of channels in one `SUBSCRIBE`.
const MAX_SUBSCRIBE_BATCH: usize = 512;

impl Node {
    pub(crate) fn new(connector: Connector, response_timeout: Duration) -> Node {
        Node {
            name: connector.endpoint().to_string(),
            connector,
            response_timeout,
            current: Mutex::default(),
            connecting: tokio::sync::Mutex::default(),
            subscribing: Batcher::new("redis", MAX_SUBSCRIBE_BATCH),
            permits: Semaphore::new(MAX_IN_FLIGHT),
            renewal_permits: Semaphore::new(MAX_IN_FLIGHT),
            runs_scripts: true,
        }
    }

    /// A node for plain commands: the server is known already and runs no scripts over it.
    pub(crate) fn for_commands(connector: Connector, response_timeout: Duration) -> Node {
        Node { runs_scripts: false, ..Node::new(connector, response_timeout) }
    }

    /// The server's name in error texts.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn connector(&self) -> &Connector {
        &self.connector
    }

    /// The error of a call to this node.
    pub(crate) fn error(&self, action: &'static str, failure: CallError) -> Error {
        failure.into_error(&self.name, action)
    }
}

/// Connecting.
impl Node {
    fn current(&self) -> MutexGuard<'_, Option<Arc<Connection>>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn live_connection(&self) -> Option<Arc<Connection>> {
        self.current().as_ref().filter(|connection| !connection.subscriptions.is_closed()).cloned()
    }

    /// The connection, which is made if there is none. Callers that arrive while one connects share
    /// its outcome.
    pub(crate) async fn connection(self: &Arc<Self>) -> Result<Arc<Connection>> {
        match self.live_connection() {
            Some(connection) => Ok(connection),
            None => self.connect_shared(Instant::now()).await,
        }
    }

    /// Connects for a caller that arrived at `submitted_at`. An attempt that failed after that
    /// moment is this caller's failure too, so that a crowd does not try one after the other.
    async fn connect_shared(self: &Arc<Self>, submitted_at: Instant) -> Result<Arc<Connection>> {
        let node = self.clone();
        run_detached("connecting", StartFlag::already_set(), async move {
            let mut last_failure = node.connecting.lock().await;
            if let Some(connection) = node.live_connection() {
                return Ok(connection);
            }
            if let Some((_, error)) = last_failure.as_ref().filter(|(when, _)| *when > submitted_at) {
                return Err(error.clone());
            }
            let connected = node.connect().await;
            *last_failure = connected.as_ref().err().map(|error| (Instant::now(), error.clone()));
            if let Ok(connection) = &connected {
                *node.current() = Some(connection.clone());
            }
            connected
        })
        .await
    }

    async fn connect(&self) -> Result<Arc<Connection>> {
        let (subscriptions, primary) = (Arc::new(Subscriptions::default()), self.connector.primary());
        let announcements = primary.map_or(0, Primary::announcements);
        let (redis, endpoint) = self.connector.connect(subscriptions.clone()).await?;
        let connection = Arc::new(Connection::new(redis, endpoint, subscriptions));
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
        let mut pipeline = ServerInfo::queries();
        let query_count = pipeline.len();
        for script in Script::AT_CONNECT {
            pipeline.cmd("SCRIPT").arg("LOAD").arg(script.text());
        }
        let answers = self.within(ACTION, connection, connection.send_pipeline(&pipeline)).await;
        let mut answers = answers.map_err(|failure| self.error(ACTION, failure))?;
        let loaded = answers.split_off(query_count.min(answers.len()));
        // A refused query is no error: that server has no known retention, and no vote in a quorum.
        let server = ServerInfo::parse(&self.name, answers);
        if let Some(text) = server.topology_mismatch(&self.connector) {
            return Err(Error::invalid_config(text));
        }
        // A connection of the program is made again unnoticed: then what was remembered since is unknown.
        let is_known =
            |retention: &Retention| !matches!(connection.endpoint, Endpoint::Own) || *retention == Retention::Complete;
        if let Some(retention) = server.retention(self.connector.durable()).filter(is_known) {
            connection.set_retention(retention);
        }
        for (script, hash) in Script::AT_CONNECT.into_iter().zip(loaded) {
            let hash = hash.extract_error().map_err(|error| self.error(ACTION, CallError::Redis(error)))?;
            set_hash(script, hash);
        }
        Ok(server)
    }

    /// Gives up a connection that is of no more use. Its waiters ask the store again.
    fn retire(&self, connection: &Arc<Connection>) {
        self.current().take_if(|current| Arc::ptr_eq(current, connection));
        connection.subscriptions.close();
    }
}

/// Calling.
impl Node {
    /// Runs a script, and returns the connection that was used. The caller bounds the calls in
    /// flight; one that has queued the call says since when.
    pub(crate) async fn run(
        self: &Arc<Self>,
        call: &ScriptCall,
        submitted_at: Option<Instant>,
    ) -> Result<(Value, Arc<Connection>), CallError> {
        // This is most of the cost of a lock: rare paths are boxed, and the common path awaits no
        // future of its own.
        let connection = match self.live_connection() {
            Some(connection) => connection,
            None => Box::pin(self.connect_shared(submitted_at.unwrap_or_else(Instant::now)))
                .await
                .map_err(CallError::Converted)?,
        };
        let mut redis = connection.redis();
        let answer = timeout(self.response_timeout, redis.send_packed_command(call.command())).await;
        let answer = answer.map(|answer| answer.and_then(Value::extract_error));
        let mut answer = self.handle_outcome(call.script.action(), &connection, answer);
        if matches!(&answer, Err(CallError::Redis(error)) if error::is_noscript(error)) {
            answer = Box::pin(self.run_as_text(&connection, call, false)).await;
        }
        match answer {
            Err(CallError::Redis(error)) if error::is_read_only(&error) => {
                self.run_on_new_connection(call).boxed().await
            }
            answer => Ok((answer?, connection)),
        }
    }

    /// Runs a script once more that a replica has refused. The address may lead to the new master by now.
    async fn run_on_new_connection(self: &Arc<Self>, call: &ScriptCall) -> Result<(Value, Arc<Connection>), CallError> {
        let connection = self.connection().await.map_err(CallError::Converted)?;
        Ok((self.run_as_text(&connection, call, false).await?, connection))
    }

    /// Runs a script as soon as there is a permit, and then sets `started`. With `asking`, this
    /// node is the target of a slot migration.
    pub(crate) async fn run_bounded(
        self: &Arc<Self>,
        call: &ScriptCall,
        asking: bool,
        started: &StartFlag,
    ) -> Result<(Value, Arc<Connection>), CallError> {
        let submitted_at = Instant::now();
        let permits = if matches!(call.script, Script::Renew | Script::RenewShares) {
            &self.renewal_permits
        } else {
            &self.permits
        };
        let _permit = permits.acquire().await;
        started.set();
        if !has_hash(call.script) {
            Box::pin(self.load(call.script)).await?;
        }
        if !asking {
            return self.run(call, Some(submitted_at)).await;
        }
        let connection = self.connection().await.map_err(CallError::Converted)?;
        let answer = match self.send(call.script.action(), &connection, call.command(), true).await {
            Err(CallError::Redis(error)) if error::is_noscript(&error) => {
                self.run_as_text(&connection, call, true).await?
            }
            answer => answer?,
        };
        Ok((answer, connection))
    }

    /// Loads a script that this process runs for the first time, and notes its hash for later calls.
    async fn load(self: &Arc<Self>, script: Script) -> Result<(), CallError> {
        let mut load = redis::cmd("SCRIPT");
        load.arg("LOAD").arg(script.text());
        set_hash(script, self.command(script.action(), &load).await?);
        Ok(())
    }

    /// Runs a script after `NOSCRIPT`, which means that it has not run. The text loads it as well.
    async fn run_as_text(
        &self,
        connection: &Arc<Connection>,
        call: &ScriptCall,
        asking: bool,
    ) -> Result<Value, CallError> {
        self.send(call.script.action(), connection, &call.to_eval(), asking).await
    }

    async fn send(
        &self,
        action: &'static str,
        connection: &Arc<Connection>,
        command: &Cmd,
        asking: bool,
    ) -> Result<Value, CallError> {
        match asking {
            false => self.within(action, connection, connection.send(command)).await,
            true => self.within(action, connection, connection.send_asking(command)).await,
        }
    }

    /// Runs a plain command.
    pub(crate) async fn command(self: &Arc<Self>, action: &'static str, command: &Cmd) -> Result<Value, CallError> {
        let connection = self.connection().await.map_err(CallError::Converted)?;
        self.send(action, &connection, command, false).await
    }

    /// Runs plain commands; an error stands in the place of its answer.
    pub(crate) async fn commands(
        self: &Arc<Self>,
        action: &'static str,
        pipeline: &Pipeline,
    ) -> Result<Vec<Value>, CallError> {
        let connection = self.connection().await.map_err(CallError::Converted)?;
        self.within(action, &connection, connection.send_pipeline(pipeline)).await
    }

    /// Runs plain commands; the first error is the error of the whole.
    pub(crate) async fn commands_or_error(
        self: &Arc<Self>,
        action: &'static str,
        pipeline: &Pipeline,
    ) -> Result<Vec<Value>, CallError> {
        let connection = self.connection().await.map_err(CallError::Converted)?;
        let answers =
            async { connection.send_pipeline(pipeline).await?.into_iter().map(Value::extract_error).collect() };
        self.within(action, &connection, answers).await
    }

    /// The server's state and settings, as far as this user may ask.
    pub(crate) async fn server_info(self: &Arc<Self>) -> Result<ServerInfo, CallError> {
        let asked = SystemTime::now();
        let answers = self.commands("inspecting the server", &ServerInfo::queries()).await?;
        Ok(ServerInfo::read(&self.name, asked, answers))
    }

    /// Runs `call` within the response time-out. A connection that exceeds it is given up.
    pub(crate) async fn within<T>(
        &self,
        action: &'static str,
        connection: &Arc<Connection>,
        call: impl Future<Output = Result<T, RedisError>>,
    ) -> Result<T, CallError> {
        self.handle_outcome(action, connection, timeout(self.response_timeout, call).await)
    }

    /// The result of a call. The connection is given up if it is of no more use.
    fn handle_outcome<T>(
        &self,
        action: &'static str,
        connection: &Arc<Connection>,
        outcome: Result<Result<T, RedisError>, Elapsed>,
    ) -> Result<T, CallError> {
        match outcome {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                if error::is_read_only(&error)
                    && !connection.subscriptions.is_closed()
                    && let Some(primary) = self.connector.primary()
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
                Err(CallError::Converted(Error::no_answer(
                    format_args!("{}: {action}", self.name),
                    self.response_timeout,
                    Effect::Unknown,
                )))
            }
        }
    }
}
