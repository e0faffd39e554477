//! [`Member`]: which connection a call to a member uses.

use std::hash::{DefaultHasher, Hasher as _};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::Client as Etcd;
use lock_core::Result;
use lock_core::kit::{ConcurrencyLimit, locked};
use lock_core::kit::{ExtraConnection, SharedConnection as _};

use super::connect::{CallKind, Connection, Dialer, MAX_IN_FLIGHT};
use super::race::ConnectionRace;

/// The maximum number of requests in flight for the waiters of one queue. Each may make etcd read the whole queue, and
/// etcd finishes a read that has timed out. With too many at once, all time out, and their retries keep it overloaded.
pub(crate) const MAX_IN_FLIGHT_PER_QUEUE: usize = 16;

/// Queues share this many limits by their hash, so that a name needs no state.
const QUEUE_LIMITS: usize = 64;

const REPLACEMENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The connections to one member that live on the background runtime, and so work for all runtimes.
pub(super) struct Member {
    endpoint: String,
    dialer: Arc<Dialer>,
    main: Mutex<Arc<Connection>>,
    for_heartbeats: ExtraConnection<Connection>,
    heartbeat_race: Arc<ConnectionRace>,
    /// The main connection is the application's client, beside which no other can be opened.
    is_borrowed: bool,
}

/// The concurrency limits of one runtime, and its connection to each member.
pub(super) struct RuntimeState {
    extras: Vec<ExtraConnection<Connection>>,
    limits: [ConcurrencyLimit; 3],
    queue_limits: [ConcurrencyLimit; QUEUE_LIMITS],
}

impl RuntimeState {
    pub(super) fn new(members: usize) -> RuntimeState {
        RuntimeState {
            extras: (0..members).map(|_| ExtraConnection::for_busy_runtime()).collect(),
            limits: std::array::from_fn(|_| ConcurrencyLimit::new(MAX_IN_FLIGHT)),
            queue_limits: std::array::from_fn(|_| ConcurrencyLimit::new(MAX_IN_FLIGHT_PER_QUEUE)),
        }
    }

    pub(super) fn extra(&self, member: usize) -> &ExtraConnection<Connection> {
        &self.extras[member]
    }

    pub(super) fn limit(&self, kind: CallKind) -> &ConcurrencyLimit {
        &self.limits[kind as usize]
    }

    pub(super) fn queue_limit(&self, range: &[u8]) -> &ConcurrencyLimit {
        let mut hasher = DefaultHasher::new();
        hasher.write(range);
        &self.queue_limits[hasher.finish() as usize % QUEUE_LIMITS]
    }
}

impl Member {
    /// The main connection is opened on first use, unless the application supplies a `borrowed` client.
    pub(super) fn new(endpoint: String, dialer: Arc<Dialer>, borrowed: Option<Arc<Etcd>>) -> Member {
        Member {
            endpoint,
            dialer,
            is_borrowed: borrowed.is_some(),
            main: Mutex::new(Arc::new(borrowed.map(Connection::of).unwrap_or_default())),
            for_heartbeats: ExtraConnection::for_renewals(),
            heartbeat_race: Arc::default(),
        }
    }

    /// Returns the connection for a call from the runtime that owns `extra`.
    pub(super) fn connection(&self, kind: CallKind, extra: &ExtraConnection<Connection>) -> Arc<Connection> {
        if kind == CallKind::Heartbeat {
            return self.heartbeat_connection();
        }
        let main = self.main();
        // A lease that was granted without the main connection could not be renewed.
        if self.is_borrowed || !main.is_open() {
            return main;
        }
        extra.get_or_start(|| self.open()).unwrap_or(main)
    }

    pub(super) fn heartbeat_connection(&self) -> Arc<Connection> {
        let main = self.main();
        if self.is_borrowed {
            return main;
        }
        self.for_heartbeats.get_or_start(|| self.open_for_heartbeats()).unwrap_or(main)
    }

    /// Replaces a closed main connection if the TLS files have changed. Returns the connection to use instead.
    pub(super) async fn replace_if_outdated(&self, closed: Arc<Connection>) -> Arc<Connection> {
        if !closed.is_outdated(&self.dialer).await {
            return closed;
        }
        let mut main = locked(&self.main);
        // Another call may have replaced it meanwhile.
        if Arc::ptr_eq(&main, &closed) {
            *main = Arc::default();
        }
        main.clone()
    }

    /// Opens new connections for renewals until one has replaced the `silent` one, since pings find a dead connection
    /// too late for a lease. The old one is used until then, because the member may only be slow.
    pub(super) async fn replace_for_heartbeats(&self, silent: &Arc<Connection>) {
        if self.is_borrowed {
            return std::future::pending().await;
        }
        while Arc::ptr_eq(silent, &self.heartbeat_connection()) {
            // This paces the attempts of all callers.
            self.for_heartbeats.replace(|| self.open_for_heartbeats());
            tokio::time::sleep(REPLACEMENT_CHECK_INTERVAL).await;
        }
    }

    /// Pings the main connection, so that it does not count as idle.
    pub(super) async fn ping(&self, limit: Duration) {
        let main = self.main();
        if !self.is_borrowed && main.is_open() {
            // After a failure, the next call finds the connection closed.
            drop(main.ping(&self.endpoint, limit).await);
        }
    }

    /// Returns the main connection. If it is broken, that of the heartbeats takes its place.
    pub(super) fn main(&self) -> Arc<Connection> {
        let mut main = locked(&self.main);
        if !main.is_open()
            && let Some(open) = self.for_heartbeats.take()
        {
            *main = open;
        }
        main.clone()
    }

    fn open(&self) -> impl Future<Output = Result<Arc<Connection>>> + use<> {
        self.dialer.clone().open(self.endpoint.clone())
    }

    fn open_for_heartbeats(&self) -> impl Future<Output = Result<Arc<Connection>>> + use<> {
        self.heartbeat_race.clone().open(self.dialer.clone(), self.endpoint.clone())
    }
}
