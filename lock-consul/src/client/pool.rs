//! The idle connections to one agent.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::{Request, Response};
use lock_core::Result;
use lock_core::kit::IdleConnections;
use lock_core::runtime::{self, PerRuntime};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{sleep, timeout};

use super::call::CallKind;
use super::connect::{Connection, SendError};

/// Idle connections are closed, because they count against the agent's connection limit.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const RENEWAL_IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const BORROW_INTERVAL: Duration = Duration::from_millis(5);

pub(super) struct Pool {
    idle: PerRuntime<Idle>,
    /// Orders the calls that borrow a connection, so that requests cannot starve a renewal.
    borrowers: Mutex<()>,
}

/// Renewals have separate connections, which other calls use only if they cannot open one.
pub(super) struct Idle {
    renewals: IdleConnections<Connection>,
    others: IdleConnections<Connection>,
    /// Its weak references count the open connections that the agent has accepted, including those in use.
    open: Arc<()>,
}

impl Idle {
    fn of(&self, kind: CallKind) -> &IdleConnections<Connection> {
        if kind == CallKind::Heartbeat { &self.renewals } else { &self.others }
    }

    pub(super) fn take(&self, kind: CallKind) -> Option<Connection> {
        std::iter::from_fn(|| self.of(kind).take()).map(|(idle, _)| idle).find(Connection::is_open)
    }

    /// Returns true if an open connection is idle. That restarts its idle time.
    pub(super) fn has(&self, kind: CallKind) -> bool {
        let Some(connection) = self.take(kind) else { return false };
        self.put_back(kind, connection);
        true
    }

    pub(super) fn put_back(&self, kind: CallKind, mut connection: Connection) {
        connection.pool = Arc::downgrade(&self.open);
        self.of(kind).put_back(connection);
    }

    pub(super) fn clear(&self, kind: CallKind) {
        self.of(kind).clear();
    }
}

impl Pool {
    pub(super) fn new() -> Pool {
        let idle = || Idle {
            renewals: IdleConnections::new(RENEWAL_IDLE_TIMEOUT),
            others: IdleConnections::new(IDLE_TIMEOUT),
            open: Arc::default(),
        };
        Pool { idle: PerRuntime::new(idle), borrowers: Mutex::default() }
    }

    /// The connections of the current runtime.
    pub(super) fn local(&self) -> Result<Arc<Idle>> {
        self.idle.get()
    }

    pub(super) fn close_renewal_connections(&self) {
        for idle in self.idle.all() {
            idle.renewals.clear();
        }
    }

    /// Closes all but one, apart from those for renewals.
    pub(super) fn close_spare_connections(&self) {
        for idle in self.idle.all() {
            if let Some((kept, _)) = idle.others.take() {
                idle.others.clear();
                idle.others.put_back(kept);
            }
        }
    }

    /// Sends a request over any connection of any runtime, when the agent accepts no new one. Returns `None` if
    /// nothing was sent. A renewal keeps the connection for later renewals.
    pub(super) async fn send_borrowed(
        self: Arc<Self>,
        kind: CallKind,
        request: Request<Full<Bytes>>,
        limit: Duration,
    ) -> Option<io::Result<Response<Bytes>>> {
        let (mut caller, _is_waiting) = oneshot::channel::<()>();
        // In a task, so that a cancelled or stalled caller neither closes nor keeps the last connection.
        let send = runtime::background().ok()?.spawn(async move {
            let borrow = async { Some((self.borrowers.lock().await, self.next_idle(kind).await?)) };
            let (_turn, (mut connection, idle, lender)) = tokio::select! {
                biased;
                () = caller.closed() => return None,
                borrowed = timeout(limit / 2, borrow) => borrowed.ok()??,
            };
            Some(match timeout(limit, connection.send(request)).await {
                Ok(Ok(reply)) => {
                    idle.put_back(if kind == CallKind::Heartbeat { kind } else { lender }, connection);
                    Ok(reply)
                }
                Ok(Err(SendError::NotSent)) => return None,
                Ok(Err(SendError::Broken(error))) => Err(io::Error::other(error)),
                Err(elapsed) => Err(elapsed.into()),
            })
        });
        send.await.unwrap_or_else(|error| Some(Err(error.into())))
    }

    /// Waits for an idle connection, and returns it with its place. Returns `None` if none is open.
    async fn next_idle(&self, preferred: CallKind) -> Option<(Connection, Arc<Idle>, CallKind)> {
        loop {
            let all = self.idle.all();
            let take = |kind| all.iter().find_map(|idle| Some((idle.take(kind)?, idle.clone(), kind)));
            let taken = [preferred, CallKind::Request, CallKind::Heartbeat].into_iter().find_map(take);
            if taken.is_some() || all.iter().all(|idle| Arc::weak_count(&idle.open) == 0) {
                return taken;
            }
            sleep(BORROW_INTERVAL).await;
        }
    }
}
