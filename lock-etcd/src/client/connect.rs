//! The connections of one runtime to each member, with TLS and logins.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{Client as Etcd, ConnectOptions};
use lock_core::kit::{ConcurrencyLimit, locked};
use lock_core::{Result, Tls};
use tokio::sync::{Mutex, OnceCell};

use crate::config::EtcdConfig;

/// The maximum number of calls of one kind in flight: enough to saturate a server that is 40 ms away (3,200 calls a
/// second). More would not be faster: etcd applies calls sequentially, and with more than 5,000 pending from all
/// clients it rejects further ones, including renewals. On a busy machine, twice this limit made a holder lose its
/// lock.
pub(crate) const MAX_IN_FLIGHT: usize = 128;

/// Keepalive interval. etcd refuses clients that ping more often than every five seconds.
const PING_INTERVAL: Duration = Duration::from_secs(6);

/// The purpose of a call. Each kind has its own permits and queue, so that none waits behind
/// another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// Acquiring, waiting and administrative calls.
    Request,
    /// Releases.
    Release,
    /// Renewals, which use dedicated connections.
    Heartbeat,
}

/// The connections and concurrency limits of one runtime. A connection works only while its runtime is driven.
pub(super) struct Connections {
    for_calls: Vec<Arc<Connection>>,
    for_heartbeats: std::sync::Mutex<HeartbeatConnections>,
    /// The application's client cannot be replaced.
    is_borrowed: bool,
    limits: [ConcurrencyLimit; 3],
}

struct HeartbeatConnections {
    members: Vec<Arc<Connection>>,
    /// When a connection was last replaced.
    replaced: Option<Instant>,
}

/// The connection to one member.
#[derive(Default)]
pub(super) struct Connection {
    pub(super) etcd: OnceCell<Arc<Etcd>>,
    /// The number of renewed logins.
    login_generation: AtomicU64,
    login_mutex: Mutex<()>,
}

impl Connections {
    /// Connections are opened on first use, unless the application supplies a `borrowed` client.
    pub(super) fn new(members: usize, borrowed: Option<&Arc<Etcd>>) -> Connections {
        let connection =
            |_| Arc::new(Connection { etcd: OnceCell::new_with(borrowed.cloned()), ..Connection::default() });
        let all = || (0..members).map(connection).collect();
        let limits = std::array::from_fn(|_| ConcurrencyLimit::new(MAX_IN_FLIGHT));
        let for_heartbeats = HeartbeatConnections { members: all(), replaced: None }.into();
        Connections { for_calls: all(), for_heartbeats, is_borrowed: borrowed.is_some(), limits }
    }

    pub(super) fn member(&self, kind: CallKind, index: usize) -> Arc<Connection> {
        match kind {
            CallKind::Heartbeat => locked(&self.for_heartbeats).members[index].clone(),
            _ => self.for_calls[index].clone(),
        }
    }

    /// Gives later renewals a new connection to a silent member, since pings find a dead one too late for a short
    /// TTL. Calls in flight keep the old one. It is done rarely, because the member may only be slow.
    pub(super) fn replace_for_heartbeats(&self, index: usize) {
        let mut connections = locked(&self.for_heartbeats);
        if !self.is_borrowed && connections.replaced.is_none_or(|replaced| replaced.elapsed() >= PING_INTERVAL) {
            (connections.members[index], connections.replaced) = (Arc::default(), Some(Instant::now()));
        }
    }

    /// When a connection for renewals was last replaced.
    pub(super) fn last_replacement(&self) -> Option<Instant> {
        locked(&self.for_heartbeats).replaced
    }

    pub(super) fn limit(&self, kind: CallKind) -> &ConcurrencyLimit {
        &self.limits[kind as usize]
    }
}

impl Connection {
    /// The generation of the login that calls use now.
    pub(super) fn login_generation(&self) -> u64 {
        self.login_generation.load(Ordering::Acquire)
    }

    /// Logs in again, unless another call has done so since `generation` was found to have expired. If given, `login`
    /// replaces the user and password.
    pub(super) async fn log_in_again(
        &self,
        etcd: &Etcd,
        generation: u64,
        login: Option<(String, String)>,
    ) -> Result<(), etcd_client::Error> {
        let _guard = self.login_mutex.lock().await;
        if self.login_generation() == generation {
            match login {
                None => etcd.refresh_token().await?,
                // Clones share their login.
                login => etcd.clone().update_user(login).await?,
            }
            self.login_generation.fetch_add(1, Ordering::AcqRel);
        }
        Ok(())
    }
}

pub(super) fn options(config: &EtcdConfig) -> Result<ConnectOptions> {
    // The client's call timeout is not set, because each call has its own. Neither is its automatic token refresh,
    // which recognizes only one of the errors for an expired login.
    let mut options = ConnectOptions::new()
        .with_connect_timeout(config.connect_timeout)
        .with_keep_alive(PING_INTERVAL, config.response_timeout)
        .with_keep_alive_while_idle(false)
        .with_tcp_keepalive(PING_INTERVAL)
        .with_require_leader(true);
    if let Some((user, password)) = &config.login {
        options = options.with_user(user, password);
    }
    match &config.tls {
        Some(tls) => with_tls(options, tls),
        None => Ok(options),
    }
}

#[cfg(any(feature = "tls-ring", feature = "tls-aws-lc-rs"))]
fn with_tls(options: ConnectOptions, tls: &Tls) -> Result<ConnectOptions> {
    let files = tls.load_files()?;
    // The client's feature for the system's CAs would also change which CAs the application's gRPC clients trust.
    let mut tls = etcd_client::TlsOptions::new().trust_anchors(files.roots()?.roots);
    if let Some((certificate, key)) = &files.identity {
        tls = tls.identity(etcd_client::Identity::from_pem(certificate.bytes(), key.bytes()));
    }
    Ok(options.with_tls(tls))
}

#[cfg(not(any(feature = "tls-ring", feature = "tls-aws-lc-rs")))]
fn with_tls(_: ConnectOptions, _: &Tls) -> Result<ConnectOptions> {
    Err(Tls::not_compiled_in())
}
