//! One open connection, and the replies that arrive on it.

use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use lock_core::kit::{Batcher, SharedConnection};
use lock_core::{Effect, Error, ErrorExt as _, Result, Retention};
use redis::aio::{AsyncStream, MultiplexedConnection};
use redis::{AsyncConnectionConfig, Cmd, FromRedisValue, Pipeline, RedisConnectionInfo, RedisResult, Value};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::endpoint::Endpoint;
use super::primary::Primary;
use super::watch::{Channel, Subscriptions};
use crate::error::{self, CallError};
use crate::layout::server_info::ServerInfo;

/// The most channels in one `SUBSCRIBE`.
const MAX_SUBSCRIBE_BATCH: usize = 512;

/// The client crate's handle to a connection that the store opened, or that the application lent.
#[derive(Clone)]
pub(super) enum Handle {
    Multiplexed(Multiplexed),
    #[cfg(feature = "redis-connection")]
    Managed(redis::aio::ConnectionManager),
}

/// A multiplexed connection that stops sending when its last clone is dropped.
#[derive(Clone)]
pub(super) struct Multiplexed {
    connection: MultiplexedConnection,
    /// The task that drives a stream of ours. The client crate manages those of its own streams.
    _driver: Option<Arc<JoinSet<()>>>,
}

impl Multiplexed {
    /// Logs in over a connected stream. The client crate boxes its own streams as this type, so its protocol code is
    /// compiled once for both.
    pub(super) async fn over(
        stream: Pin<Box<dyn AsyncStream + Send + Sync>>,
        login: &RedisConnectionInfo,
        settings: AsyncConnectionConfig,
    ) -> RedisResult<Multiplexed> {
        let (connection, driver) = MultiplexedConnection::new_with_config(login, stream, settings).await?;
        let mut task = JoinSet::new();
        task.spawn(driver.boxed());
        Ok(Multiplexed { connection, _driver: Some(Arc::new(task)) })
    }
}

impl From<MultiplexedConnection> for Multiplexed {
    fn from(connection: MultiplexedConnection) -> Multiplexed {
        Multiplexed { connection, _driver: None }
    }
}

impl Deref for Multiplexed {
    type Target = MultiplexedConnection;

    fn deref(&self) -> &MultiplexedConnection {
        &self.connection
    }
}

impl DerefMut for Multiplexed {
    fn deref_mut(&mut self) -> &mut MultiplexedConnection {
        &mut self.connection
    }
}

/// Calls and awaits a method that both kinds of handle have.
macro_rules! on_handle {
    ($handle:expr, $($call:tt)+) => {
        match &mut $handle.clone() {
            Handle::Multiplexed(client) => client.$($call)+.await,
            #[cfg(feature = "redis-connection")]
            Handle::Managed(client) => client.$($call)+.await,
        }
    };
}

/// Which runtimes use a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// All of them. It lives on the background runtime.
    Main,
    /// The busy runtime on which it lives.
    Extra,
}

impl Role {
    /// Creates a batcher whose tasks run on the connection's runtime.
    pub(super) fn subscription_batcher(self) -> Batcher<String, Arc<Channel>> {
        let batcher = Batcher::new("redis", MAX_SUBSCRIBE_BATCH);
        match self {
            Role::Main => batcher.in_background(),
            Role::Extra => batcher,
        }
    }
}

pub(crate) struct Connection {
    pub(super) handle: Handle,
    /// The server that was reached; sentinels may name another one later.
    pub(crate) endpoint: Endpoint,
    /// The server's name in error messages.
    pub(super) server: String,
    pub(super) response_timeout: Duration,
    pub(super) primary: Option<Arc<Primary>>,
    pub(super) role: Role,
    pub(super) subscriptions: Arc<Subscriptions>,
    /// Set once the server is known to send pushes. Only then may this connection subscribe.
    pub(super) has_pushes: AtomicBool,
    pub(super) subscribing: Batcher<String, Arc<Channel>>,
    /// A call has timed out. The connection is not used until it answers a ping.
    pub(super) is_stalled: AtomicBool,
    /// The server's retention, if it has any, and when that was read. Reading it once is enough, because a restart
    /// ends the connection.
    pub(super) retention: OnceLock<KnownRetention>,
    /// Set if it has sent the connector's opening queries.
    pub(crate) opening_replies: Mutex<Option<OpeningReplies>>,
}

pub(super) struct KnownRetention {
    pub(super) retention: Retention,
    pub(super) read_at: Instant,
}

/// What a store's first connection has learnt.
pub(crate) struct OpeningReplies {
    pub(crate) server: ServerInfo,
    /// The replies to the opening queries, which may be errors.
    pub(crate) answers: Vec<Value>,
}

impl Connection {
    /// The server's retention for a call that was sent on this connection at `sent`.
    pub(crate) fn retention_at(&self, sent: Instant) -> Retention {
        let Some(known) = self.retention.get() else { return Retention::Since(Duration::ZERO) };
        match known.retention {
            Retention::Complete => Retention::Complete,
            Retention::Since(time) => Retention::Since(time + sent.saturating_duration_since(known.read_at)),
        }
    }

    /// Runs `call` within `limit`, and stops using the connection if it has become useless.
    pub(super) fn within<T>(
        &self,
        action: &'static str,
        limit: Duration,
        call: BoxFuture<'_, RedisResult<T>>,
    ) -> impl Future<Output = Result<T, CallError>> {
        // An `async fn` would store `call` twice.
        timeout(limit, call).map(move |outcome| match outcome {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                if error::is_read_only(&error)
                    && !self.subscriptions.is_closed()
                    && let Some(primary) = &self.primary
                {
                    primary.leave();
                }
                if error::ends_connection(&error) {
                    self.subscriptions.close();
                }
                Err(CallError::Redis(error))
            }
            Err(_) => {
                self.set_aside();
                Err(Error::no_answer(format_args!("{}: {action}", self.server), limit, Effect::Unknown).into())
            }
        })
    }

    /// Stops using a connection that has timed out, and wakes its waiters so that they retry. A main connection is not
    /// closed, because it may turn out to be irreplaceable.
    fn set_aside(&self) {
        match self.role {
            Role::Main => {
                self.is_stalled.store(true, Ordering::Relaxed);
                self.subscriptions.notify_all();
            }
            Role::Extra => self.subscriptions.close(),
        }
    }

    /// Returns true if the connection is open and answers within `limit`. An error reply is an answer too, since the
    /// user may lack the privilege.
    pub(super) fn ping(&self, limit: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let has_answered = match self.within("pinging", limit, self.send(&redis::cmd("PING"), false)).await {
                Ok(_) => true,
                Err(failure) => !failure.code().is_empty(),
            };
            if has_answered {
                self.is_stalled.store(false, Ordering::Relaxed);
            }
            self.is_open()
        })
    }

    /// Sends a command. `asking` is for the cluster node to which the slot is migrating.
    pub(super) fn send<'a>(&'a self, command: &'a Cmd, asking: bool) -> BoxFuture<'a, RedisResult<Value>> {
        Box::pin(async move {
            if asking {
                return self.send_all(redis::pipe().cmd("ASKING").add_command(command.clone())).await;
            }
            on_handle!(self.handle, send_packed_command(command))?.extract_error()
        })
    }

    /// Sends commands in one round trip. Server errors are returned among the replies.
    pub(super) fn send_pipeline<'a>(&'a self, pipeline: &'a Pipeline) -> BoxFuture<'a, RedisResult<Vec<Value>>> {
        Box::pin(async move { on_handle!(self.handle, send_packed_commands(pipeline, 0, pipeline.len())) })
    }

    /// Returns the last reply or the first error. The client crate's own check would lose the error's code and text.
    pub(super) fn send_all<'a>(&'a self, pipeline: &'a Pipeline) -> BoxFuture<'a, RedisResult<Value>> {
        Box::pin(async move {
            self.send_pipeline(pipeline).await?.into_iter().try_fold(Value::Nil, |_, reply| reply.extract_error())
        })
    }

    pub(super) async fn subscribe(&self, channels: &[String]) -> RedisResult<()> {
        on_handle!(self.handle, subscribe(channels))
    }

    pub(super) async fn unsubscribe(&self, channels: &[String]) -> RedisResult<()> {
        // Without arguments, the command would unsubscribe from everything.
        if channels.is_empty() { Ok(()) } else { on_handle!(self.handle, unsubscribe(channels)) }
    }
}

impl SharedConnection for Connection {
    fn is_open(&self) -> bool {
        !self.is_stalled.load(Ordering::Relaxed) && !self.subscriptions.is_closed()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.subscriptions.close();
    }
}

/// The reply to a script call.
pub(crate) struct Reply {
    pub(crate) value: Value,
    pub(crate) connection: Arc<Connection>,
    pub(crate) slot: u16,
    pub(crate) action: &'static str,
}

impl Reply {
    pub(crate) fn parse<T: FromRedisValue>(&self) -> Result<T> {
        redis::from_redis_value_ref(&self.value).map_err(|_| self.unexpected())
    }

    /// Parses a reply of 1 or 0.
    pub(crate) fn flag(&self) -> Result<bool> {
        match self.value {
            Value::Int(flag @ (0 | 1)) => Ok(flag == 1),
            _ => Err(self.unexpected()),
        }
    }

    /// The elements of an array reply, which must have this length.
    pub(crate) fn elements(&self, length: usize) -> Result<&[Value]> {
        self.value.as_sequence().filter(|elements| elements.len() == length).ok_or_else(|| self.unexpected())
    }

    /// The error for a reply that the script cannot have given.
    pub(crate) fn unexpected(&self) -> Error {
        error::unexpected_reply(&self.connection.endpoint, self.action)
    }
}
