//! One open connection, and the replies that arrive on it.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use lock_core::{Error, Result, Retention};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, FromRedisValue, Pipeline, RedisConnectionInfo, RedisResult, Value};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use super::endpoint::Endpoint;
use super::watch::Subscriptions;
use crate::error;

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
    /// Logs in over a connected stream.
    pub(super) async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        login: &RedisConnectionInfo,
        settings: AsyncConnectionConfig,
    ) -> RedisResult<Multiplexed> {
        let (connection, driver) = MultiplexedConnection::new_with_config(login, stream, settings).await?;
        let mut task = JoinSet::new();
        task.spawn(driver);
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

pub(crate) struct Connection {
    pub(super) handle: Handle,
    /// The server that was reached; sentinels may name another one later.
    pub(crate) endpoint: Endpoint,
    pub(super) subscriptions: Arc<Subscriptions>,
    /// The server's retention, if it has any, and when that was read. Reading it once is enough, because a restart
    /// ends the connection.
    pub(super) retention: OnceLock<(Retention, Instant)>,
}

impl Connection {
    /// The server's retention for a call that was sent on this connection at `sent`.
    pub(crate) fn retention_at(&self, sent: Instant) -> Retention {
        match self.retention.get() {
            Some((Retention::Complete, _)) => Retention::Complete,
            Some((Retention::Since(time), known)) => Retention::Since(*time + sent.saturating_duration_since(*known)),
            None => Retention::Since(Duration::ZERO),
        }
    }

    /// Sends a command. `asking` is for the cluster node to which the slot is migrating.
    pub(super) async fn send(&self, command: &Cmd, asking: bool) -> RedisResult<Value> {
        if asking {
            let both = async { self.send_all(redis::pipe().cmd("ASKING").add_command(command.clone())).await };
            return Box::pin(both).await;
        }
        on_handle!(self.handle, send_packed_command(command))?.extract_error()
    }

    /// Sends commands in one round trip. Server errors are returned among the replies.
    pub(super) async fn send_pipeline(&self, pipeline: &Pipeline) -> RedisResult<Vec<Value>> {
        on_handle!(self.handle, send_packed_commands(pipeline, 0, pipeline.len()))
    }

    /// Returns the last reply or the first error. The client crate's own check would lose the error's code and text.
    pub(super) async fn send_all(&self, pipeline: &Pipeline) -> RedisResult<Value> {
        self.send_pipeline(pipeline).await?.into_iter().try_fold(Value::Nil, |_, reply| reply.extract_error())
    }

    pub(super) async fn subscribe(&self, channels: &[String]) -> RedisResult<()> {
        on_handle!(self.handle, subscribe(channels))
    }

    pub(super) async fn unsubscribe(&self, channels: &[String]) -> RedisResult<()> {
        // Without arguments, the command would unsubscribe from everything.
        if channels.is_empty() { Ok(()) } else { on_handle!(self.handle, unsubscribe(channels)) }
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
