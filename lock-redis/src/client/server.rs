//! [`Server`]: the main connection to one server, which all runtimes share.
//!
//! A lock is requested only while this connection is open, so its renewals and its release need no new login.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::BoxFuture;
use lock_core::kit::locked;
use lock_core::kit::{SharedConnection as _, erased};
use lock_core::runtime::background;
use lock_core::{Error, ErrorKind, Result, Retention};
use redis::{Pipeline, Value};

use super::advice;
use super::connect::Connector;
use super::connection::{Connection, KnownRetention, OpeningReplies, Role};
use super::watch::{Channel, Subscriptions};
use crate::error;
use crate::layout::script::AT_CONNECT;
use crate::layout::server_info::ServerInfo;

/// What the connections to a server carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Traffic {
    Scripts,
    /// `WAIT`, which blocks its connection. The server has already been checked.
    Wait,
}

/// The servers that a store has used, on any runtime.
#[derive(Default)]
pub(crate) struct Servers {
    by_name: Mutex<HashMap<(String, Traffic), Arc<Server>>>,
    /// The masters in the latest slot map of a cluster. Another runtime can read the map from them without connecting.
    pub(super) cluster_masters: Mutex<Vec<(String, u16)>>,
}

impl Servers {
    pub(super) fn get(&self, connector: Connector, traffic: Traffic) -> Arc<Server> {
        let mut by_name = locked(&self.by_name);
        // Forget the servers that have left the deployment.
        by_name.retain(|_, server| Arc::strong_count(server) > 1 || server.unclosed_main().is_some());
        let key = (connector.endpoint.to_string(), traffic);
        by_name.entry(key).or_insert_with(|| Arc::new(Server::new(connector, traffic))).clone()
    }

    /// The channel with this name on each connection that is subscribed to it.
    pub(crate) fn channels(&self, name: &str) -> Vec<Arc<Channel>> {
        let servers: Vec<_> = locked(&self.by_name).values().cloned().collect();
        let connections = servers.iter().flat_map(|server| server.connections());
        connections.filter_map(|connection| connection.subscriptions.find(name)).collect()
    }

    /// Pings the main connections, so that they do not count as idle.
    pub(crate) async fn ping(self: Arc<Self>) {
        let open: Vec<_> = locked(&self.by_name).values().filter_map(|server| server.open_main()).collect();
        erased::join_all(open.iter().map(|connection| connection.ping(connection.response_timeout))).await;
    }
}

/// One server. Its main connection lives on the background runtime, and is reopened when needed.
pub(super) struct Server {
    pub(super) connector: Connector,
    /// The server's name in error messages.
    pub(super) name: String,
    pub(super) response_timeout: Duration,
    traffic: Traffic,
    main: Mutex<Option<Arc<Connection>>>,
    /// Held while connecting, and keeps the last failure with its time. `SingleFlight` would forget that failure.
    connecting: tokio::sync::Mutex<Option<FailedAttempt>>,
    /// The connections of busy runtimes.
    extras: Mutex<Vec<Weak<Connection>>>,
}

struct FailedAttempt {
    ended_at: Instant,
    error: Error,
}

impl Server {
    fn new(connector: Connector, traffic: Traffic) -> Server {
        let config = &connector.config;
        let response_timeout = match traffic {
            Traffic::Scripts => config.response_timeout,
            Traffic::Wait => config.response_timeout + config.wait_timeout,
        };
        Server {
            name: connector.endpoint.to_string(),
            response_timeout,
            connector,
            traffic,
            main: Mutex::default(),
            connecting: tokio::sync::Mutex::default(),
            extras: Mutex::default(),
        }
    }

    /// The main connection, if it is open.
    pub(super) fn open_main(&self) -> Option<Arc<Connection>> {
        locked(&self.main).clone().filter(|connection| connection.is_open())
    }

    /// The main connection, if it is open or only stalled. A closed one is dropped, which frees its slot at the server.
    fn unclosed_main(&self) -> Option<Arc<Connection>> {
        let mut main = locked(&self.main);
        main.take_if(|connection| connection.subscriptions.is_closed());
        main.clone()
    }

    fn connections(&self) -> Vec<Arc<Connection>> {
        let mut connections: Vec<_> = locked(&self.extras).iter().filter_map(Weak::upgrade).collect();
        connections.extend(locked(&self.main).clone());
        connections
    }

    /// An open connection of any runtime.
    pub(super) fn any_extra(&self) -> Option<Arc<Connection>> {
        locked(&self.extras).iter().filter_map(Weak::upgrade).find(|connection| connection.is_open())
    }

    /// Opens a connection on the current runtime.
    pub(super) fn connect_extra(self: Arc<Self>) -> BoxFuture<'static, Result<Arc<Connection>>> {
        Box::pin(async move {
            let connection = self.connect(Role::Extra).await?;
            let mut extras = locked(&self.extras);
            extras.retain(|extra| extra.strong_count() > 0);
            extras.push(Arc::downgrade(&connection));
            Ok(connection)
        })
    }

    /// Opens the main connection for a caller that arrived at `arrived_at`. An attempt that failed later counts as this
    /// caller's failure too, so that concurrent callers do not try one after the other.
    pub(super) fn connect_main(self: &Arc<Self>, arrived_at: Instant) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            let server = self.clone();
            let connecting: BoxFuture<'static, Result<Arc<Connection>>> = Box::pin(async move {
                let mut last_failure = server.connecting.lock().await;
                if let Some(connection) = server.open_main() {
                    return Ok(connection);
                }
                if let Some(failure) = &*last_failure
                    && failure.ended_at > arrived_at
                {
                    return Err(failure.error.clone());
                }
                let connected = match server.unclosed_main() {
                    Some(stalled) => server.recover_or_replace(stalled).await,
                    None => server.connect(Role::Main).await,
                };
                match &connected {
                    Ok(connection) => {
                        *locked(&server.main) = Some(connection.clone());
                        *last_failure = None;
                    }
                    Err(error) => {
                        *last_failure = Some(FailedAttempt { ended_at: Instant::now(), error: error.clone() })
                    }
                }
                connected
            });
            background()?.spawn(connecting).await.unwrap_or_else(|_| {
                Err(Error::refused(ErrorKind::Unavailable, format!("{}: connecting was interrupted", self.name)))
            })
        })
    }

    /// Returns a connection that has timed out if it answers again, or a new one, whichever comes first. The server may
    /// only have been slow, and may accept no new connection.
    async fn recover_or_replace(&self, stalled: Arc<Connection>) -> Result<Arc<Connection>> {
        let limit = self.response_timeout.min(self.connector.config.connect_timeout);
        let mut answers = stalled.ping(limit);
        let mut connecting = self.connect(Role::Main);
        let connected = tokio::select! {
            has_answered = &mut answers => {
                if has_answered {
                    return Ok(stalled.clone());
                }
                connecting.await
            }
            connected = &mut connecting => {
                if connected.is_err() && answers.await {
                    return Ok(stalled.clone());
                }
                connected
            }
        };
        if connected.is_ok() {
            stalled.subscriptions.close();
        }
        connected
    }

    fn connect(&self, role: Role) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            let connector = &self.connector;
            connector.first.connect(connector.config.connect_timeout, |limit| self.attempt(role, limit)).await
        })
    }

    fn attempt(&self, role: Role, limit: Duration) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            let subscriptions = Arc::new(Subscriptions::default());
            let primary = &self.connector.primary;
            let announcements = primary.as_ref().map_or(0, |primary| primary.announcements());
            let (handle, endpoint) = self.connector.connect(subscriptions.clone(), limit).await?;
            let connection = Arc::new(Connection {
                handle,
                endpoint,
                subscriptions,
                server: self.name.clone(),
                response_timeout: self.response_timeout,
                primary: primary.clone(),
                role,
                subscribing: role.subscription_batcher(),
                has_pushes: false.into(),
                is_stalled: false.into(),
                retention: Default::default(),
                opening_replies: Mutex::default(),
            });
            if self.traffic == Traffic::Scripts {
                let run_id = self.prepare(&connection).await?.run_id;
                let Connection { endpoint, subscriptions, .. } = &*connection;
                if primary
                    .as_ref()
                    .is_some_and(|primary| !primary.admit(announcements, endpoint, run_id, subscriptions))
                {
                    let text = format!("{}: the master changed while connecting", self.name);
                    return Err(Error::refused(ErrorKind::Unavailable, text));
                }
            } else if let Some(primary) = primary {
                primary.add(&connection.subscriptions);
            }
            Ok(connection)
        })
    }

    /// Reads the server's state and settings, and loads the scripts, in one round trip. A store's first connection
    /// sends its opening queries instead of the scripts, which the server usually has.
    async fn prepare(&self, connection: &Connection) -> Result<ServerInfo> {
        let opening_queries = locked(&self.connector.opening_queries).take();
        let server = match opening_queries {
            Some(queries) => self.prepare_first(connection, &queries).await?,
            None => {
                let (server, loaded) = self.inspect_and_send(connection, &script_loads()).await?;
                // Without `SCRIPT`, as behind some proxies, each script is loaded by its first `EVAL`.
                error::check_not_interrupted(&self.name, PREPARING, &loaded)?;
                server
            }
        };
        self.check_mode(&server)?;
        self.record_retention(connection, &server);
        if server.sends_pushes {
            connection.has_pushes.store(true, Ordering::Relaxed);
        } else {
            self.connector.must_poll.store(true, Ordering::Relaxed);
        }
        Ok(server)
    }

    /// Inspects the server, and leaves the replies to the opening `queries` with the connection.
    async fn prepare_first(&self, connection: &Connection, queries: &Pipeline) -> Result<ServerInfo> {
        let (server, mut answers) = self.inspect_and_send(connection, queries).await?;
        if answers.iter().any(lacks_script) {
            let mut again = script_loads();
            append(&mut again, queries);
            let mut loaded = self.ask(connection, &again).await?;
            answers = loaded.split_off(AT_CONNECT.len().min(loaded.len()));
        }
        *locked(&connection.opening_replies) = Some(OpeningReplies { server: server.clone(), answers });
        Ok(server)
    }

    /// Reads the server's state and settings, and sends `commands` in the same round trip. Also returns their replies.
    async fn inspect_and_send(&self, connection: &Connection, commands: &Pipeline) -> Result<(ServerInfo, Vec<Value>)> {
        let mut pipeline = ServerInfo::queries(self.connector.own.is_some());
        let query_count = pipeline.len();
        append(&mut pipeline, commands);
        let asked = SystemTime::now();
        let mut answers = self.ask(connection, &pipeline).await?;
        let replies = answers.split_off(query_count.min(answers.len()));
        // Only a refusal is tolerated. A server that refuses a query has no known retention, and no vote in a quorum.
        error::check_not_interrupted(&self.name, PREPARING, &answers)?;
        Ok((ServerInfo::read(&self.name, asked, answers), replies))
    }

    /// Refuses a server that needs another URL scheme.
    fn check_mode(&self, server: &ServerInfo) -> Result<()> {
        let Connector { config, endpoint, .. } = &self.connector;
        match server.mode.as_deref() {
            Some("cluster") if !config.is_cluster() => Err(advice::cluster_node(config, endpoint)),
            Some("sentinel") => Err(advice::sentinel(config, endpoint)),
            _ => Ok(()),
        }
    }

    fn record_retention(&self, connection: &Connection, server: &ServerInfo) {
        let Some(retention) = server.retention(self.connector.config.durable) else { return };
        if self.connector.own.is_some() && retention != Retention::Complete {
            // The application's connection can reconnect unnoticed, so the server's uptime proves nothing there.
            return;
        }
        let _ = connection.retention.set(KnownRetention { retention, read_at: Instant::now() });
    }

    async fn ask(&self, connection: &Connection, pipeline: &Pipeline) -> Result<Vec<Value>> {
        let answers = connection.within(PREPARING, self.response_timeout, connection.send_pipeline(pipeline)).await;
        answers.map_err(|failure| failure.classify(&self.name, PREPARING))
    }
}

const PREPARING: &str = "inspecting the server and loading scripts";

fn append(pipeline: &mut Pipeline, commands: &Pipeline) {
    for command in commands.cmd_iter() {
        pipeline.add_command(command.clone());
    }
}

fn script_loads() -> Pipeline {
    let mut pipeline = redis::pipe();
    for script in AT_CONNECT {
        pipeline.cmd("SCRIPT").arg("LOAD").arg(&*script.text());
    }
    pipeline
}

fn lacks_script(answer: &Value) -> bool {
    answer.clone().extract_error().is_err_and(|error| error.code() == Some("NOSCRIPT"))
}
