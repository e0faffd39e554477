//! [`Node`]: the calls of one runtime to one server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::BoxFuture;
use lock_core::kit::ExtraConnection;
use lock_core::{Effect, Error, ErrorKind, Result};
use redis::{Pipeline, RedisResult, Value};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::connection::{Connection, Reply};
use super::endpoint::Endpoint;
use super::server::Server;
use crate::config::RedisConfig;
use crate::error::{self, CallError};
use crate::layout::script::Call;
use crate::layout::server_info::ServerInfo;

/// The most unbatched script calls in flight per server, which is a few milliseconds of work.
const MAX_IN_FLIGHT: usize = 256;
/// How long a call waits for a new main connection before it uses an extra one.
const SLOW_CONNECT: Duration = Duration::from_millis(250);

/// One runtime's access to one server. A call is resent only if the server has refused it.
pub(crate) struct Node {
    server: Arc<Server>,
    /// The server's name in error messages.
    pub(crate) name: String,
    extra: ExtraConnection<Connection>,
    permits: Semaphore,
    /// Separate, so that a burst of requests cannot delay a renewal.
    renewal_permits: Semaphore,
}

impl Node {
    pub(super) fn new(server: Arc<Server>) -> Node {
        Node {
            name: server.name.clone(),
            server,
            extra: ExtraConnection::for_busy_runtime(),
            permits: Semaphore::new(MAX_IN_FLIGHT),
            renewal_permits: Semaphore::new(MAX_IN_FLIGHT),
        }
    }

    pub(super) fn endpoint(&self) -> &Endpoint {
        &self.server.connector.endpoint
    }

    pub(super) fn config(&self) -> &RedisConfig {
        &self.server.connector.config
    }

    pub(super) fn error(&self, action: &'static str, failure: CallError) -> Error {
        failure.classify(&self.name, action)
    }

    /// The connection for a call, unless the main connection has to be opened first.
    fn ready_connection(&self) -> Option<Arc<Connection>> {
        let main = self.server.open_main()?;
        if self.server.connector.own.is_some() {
            return Some(main);
        }
        Some(self.extra.get_or_start(|| self.server.clone().connect_extra()).unwrap_or(main))
    }

    /// Returns a connection for a call that grants no lease, and opens one if necessary.
    pub(crate) async fn connection(&self) -> Result<Arc<Connection>> {
        match self.ready_connection() {
            Some(connection) => Ok(connection),
            None => self.connect_or_borrow(Instant::now()).await,
        }
    }

    /// Opens a connection for a script call. A grant needs the main connection, on which it will be renewed.
    fn connect_for<'a>(&'a self, call: &'a Call, arrived_at: Instant) -> BoxFuture<'a, Result<Arc<Connection>>> {
        Box::pin(async move {
            if call.may_grant() {
                self.server.connect_main(arrived_at).await
            } else {
                self.connect_or_borrow(arrived_at).await
            }
        })
    }

    /// Opens the main connection. If that fails or is slow, an extra connection serves, provided that its runtime runs.
    fn connect_or_borrow(&self, arrived_at: Instant) -> BoxFuture<'_, Result<Arc<Connection>>> {
        Box::pin(async move {
            let borrow = || self.extra.get().or_else(|| self.server.any_extra());
            let mut connecting = self.server.connect_main(arrived_at);
            match timeout(SLOW_CONNECT, &mut connecting).await {
                Ok(Ok(connection)) => Ok(connection),
                Ok(Err(error)) => borrow().ok_or(error),
                Err(_) => match borrow() {
                    Some(connection) => Ok(connection),
                    None => connecting.await,
                },
            }
        })
    }

    /// Runs a script; the caller limits the calls in flight. `asking` is for the target of a slot migration.
    pub(super) async fn run(
        self: &Arc<Self>,
        call: &Call,
        asking: bool,
        queued_at: Option<Instant>,
    ) -> Result<Reply, CallError> {
        let mut connection = match self.ready_connection() {
            Some(connection) => connection,
            None => self.connect_for(call, queued_at.unwrap_or_else(Instant::now)).await?,
        };
        let action = call.script.action;
        let mut answer = self.within(action, &connection, connection.send(&call.command, asking)).await;
        if answer.as_ref().is_err_and(|failure| failure.code() == "NOSCRIPT") {
            answer = self.run_as_text(&connection, call, asking).await;
        }
        // A replica has refused the call. The address may lead to the new master by now.
        if !asking && matches!(&answer, Err(CallError::Redis(error)) if error::is_read_only(error)) {
            connection = self.connect_for(call, Instant::now()).await?;
            answer = self.run_as_text(&connection, call, false).await;
        }
        Ok(Reply { value: answer?, connection, slot: call.slot, action })
    }

    fn run_as_text<'a>(
        &'a self,
        connection: &'a Arc<Connection>,
        call: &'a Call,
        asking: bool,
    ) -> BoxFuture<'a, Result<Value, CallError>> {
        Box::pin(
            async move { self.within(call.script.action, connection, connection.send(&call.to_eval(), asking)).await },
        )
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
    pub(super) fn commands<'a>(
        self: &'a Arc<Self>,
        action: &'static str,
        pipeline: &'a Pipeline,
    ) -> BoxFuture<'a, Result<Vec<Value>>> {
        Box::pin(async move {
            let connection = self.connection().await?;
            let answers = self.within(action, &connection, connection.send_pipeline(pipeline)).await;
            answers.map_err(|failure| self.error(action, failure))
        })
    }

    /// The server's state and settings, as far as this user may read them.
    pub(crate) fn server_info(self: &Arc<Self>) -> BoxFuture<'_, Result<ServerInfo>> {
        Box::pin(async move {
            const ACTION: &str = "inspecting the server";
            let asked = SystemTime::now();
            let queries = ServerInfo::queries(self.server.connector.own.is_some());
            let answers = self.commands(ACTION, &queries).await?;
            error::check_not_interrupted(&self.name, ACTION, &answers)?;
            Ok(ServerInfo::read(&self.name, asked, answers))
        })
    }

    /// Runs `call` on `connection` within this server's response timeout.
    pub(super) fn within<T>(
        &self,
        action: &'static str,
        connection: &Connection,
        call: BoxFuture<'_, RedisResult<T>>,
    ) -> impl Future<Output = Result<T, CallError>> {
        connection.within(action, self.server.response_timeout, call)
    }
}

/// Runs `work` in a task of the current runtime, so that it finishes even if the caller is dropped or not polled.
/// With a `started` flag, dropping the caller aborts the work until the work has set that flag.
pub(super) async fn run_detached<T: Send + 'static>(
    action: &'static str,
    started: Option<Arc<AtomicBool>>,
    work: BoxFuture<'static, Result<T>>,
) -> Result<T> {
    // The outcome takes a channel, so that tokio's task code is compiled for only one type.
    let (sender, receiver) = oneshot::channel();
    let sending: BoxFuture<'static, ()> = Box::pin(async move {
        let outcome = work.await;
        drop(sender.send(outcome));
    });
    let _task = Task { handle: tokio::spawn(sending), started };
    receiver.await.unwrap_or_else(|_| {
        let text = format!("redis: the runtime shut down while {action}; the outcome is unknown");
        Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text))
    })
}

struct Task {
    handle: JoinHandle<()>,
    started: Option<Arc<AtomicBool>>,
}

impl Drop for Task {
    fn drop(&mut self) {
        if self.started.as_ref().is_some_and(|started| !started.load(Ordering::Acquire)) {
            self.handle.abort();
        }
    }
}
