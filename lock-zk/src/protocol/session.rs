//! A ZooKeeper session that carries leases.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_core::kit::{SessionHandle, SingleFlight, locked};
use lock_core::{Claim, Clock, LossReason, Moment, Result, Session, runtime};
use tokio::sync::RwLock;
use zookeeper_client::StateWatcher;

use super::last_entries::LastEntries;
use super::queue::{DirWatcher, QueueReader};
use super::uncontended::Uncontended;
use crate::client::batch::WriteSender;
use crate::client::connect::OpenedSession;
use crate::client::heartbeat::Heartbeat;
use crate::client::nodes::session_node;
use crate::client::session::SessionClient;
use crate::layout::entry_name::MAX_NAME_LENGTH;
use crate::layout::keys::QueueDir;

/// The limit on the total length of a session's ephemeral paths: half of the default `jute.maxbuffer`.
///
/// ZooKeeper logs the end of a session as one record with all of these paths. A server writes a record of
/// any size, but cannot read one above `jute.maxbuffer`, and then neither follows its leader nor restarts.
const MAX_PATH_BYTES: usize = 512 << 10;

/// Carries the renewed leases of one TTL, or one fixed lease.
pub(crate) struct ZkSession {
    pub(super) id: i64,
    pub(super) ttl: Duration,
    /// The core's side, which renews the session and notifies its guards. `None` for a fixed lease.
    pub(super) shared: Option<Session>,
    /// When a fixed lease and its lock delay end.
    fixed_until: Mutex<Moment>,
    clock: Clock,
    pub(super) client: SessionClient,
    pub(super) writes: Arc<WriteSender>,
    pub(super) heartbeat: Heartbeat,
    /// Shared, because a concurrent second renewal would only slow both. `None` means that the session has ended.
    pub(super) renewal: SingleFlight<Option<Renewed>>,
    /// When a renewal last began to list the granted claims.
    pub(super) listed_at: Mutex<Option<Moment>>,
    path_bytes: Arc<AtomicUsize>,
    /// Read-locked while a node moves to another session: its claim has left, but it is not an orphan.
    pub(super) moves: RwLock<()>,
    pub(super) uncontended: Uncontended,
    pub(super) last_entries: LastEntries,
    pub(super) queue_reader: QueueReader,
    pub(super) dir_watcher: DirWatcher,
}

/// The result of a renewal, which concurrent callers share.
#[derive(Clone)]
pub(super) struct Renewed {
    /// The session lasts for its TTL from this moment.
    pub(super) since: Moment,
    /// The claims that were granted before the nodes were listed, with their node paths.
    pub(super) granted: Arc<Vec<(Claim, String)>>,
    /// The session's nodes after the heartbeat.
    pub(super) entries: Arc<HashSet<String>>,
}

/// Reserves space for one node's path. Dropping it frees the space, unless the node may still exist.
pub(super) struct Reservation {
    reserved: Arc<AtomicUsize>,
    bytes: usize,
    may_have_node: AtomicBool,
}

impl ZkSession {
    /// Wraps a new session, whose heartbeat node belongs under `parent`. The cleanup task starts before anything is
    /// written, so the session ends even if the caller is cancelled. `is_granted` tells holders from waiters.
    pub(super) fn start(
        opened: OpenedSession,
        is_fixed: bool,
        clock: &Clock,
        parent: &str,
        tick: Duration,
        is_granted: fn(&Claim) -> bool,
    ) -> Result<Arc<ZkSession>> {
        let OpenedSession { client, pending, ttl, .. } = opened;
        let id = client.session_id().0;
        let node = session_node(&client, parent);
        let states = client.state_watcher();
        let client = SessionClient::new(client);
        let core = pending.established(id as u64, ttl);
        // An outage can undo a heartbeat that has run for a tick, and the next one takes another.
        core.renew_earlier_by(2 * tick);
        let session = Arc::new(ZkSession {
            id,
            ttl,
            fixed_until: Mutex::new(clock.now().after(core.remaining())),
            shared: (!is_fixed).then_some(core),
            clock: clock.clone(),
            writes: WriteSender::new(client.clone(), id, node.clone()),
            heartbeat: Heartbeat::new(client.clone(), node, tick),
            client,
            renewal: SingleFlight::default(),
            listed_at: Mutex::default(),
            path_bytes: Arc::default(),
            moves: RwLock::default(),
            uncontended: Uncontended::default(),
            last_entries: LastEntries::default(),
            queue_reader: QueueReader::default(),
            dir_watcher: DirWatcher::default(),
        });
        runtime::background()?.spawn(end_on_expiry(Arc::downgrade(&session), states, is_granted).boxed());
        Ok(session)
    }

    /// Returns `true` if its leases are valid.
    pub(super) fn is_valid(&self) -> bool {
        self.shared.as_ref().map_or_else(|| self.clock.now() < *locked(&self.fixed_until), Session::is_valid)
    }

    /// Extends a fixed lease after a heartbeat, never shortening it.
    pub(super) fn extend(&self, since: Moment) {
        let mut until = locked(&self.fixed_until);
        *until = self.clock.valid_until(since, self.ttl).max(*until);
    }

    /// Ends the session for all its guards, and at the server if that is reachable.
    pub(super) fn end(&self) {
        if let Some(shared) = &self.shared {
            shared.end(LossReason::SessionEnded);
        } else {
            let mut until = locked(&self.fixed_until);
            *until = self.clock.now().min(*until);
        }
        self.client.close();
    }

    /// Reserves room for an entry in this directory. Returns `None` if the session is full.
    pub(super) fn reserve(&self, dir: &QueueDir) -> Option<Reservation> {
        // Each path in the record is preceded by its length.
        let bytes = size_of::<i32>() + dir.path.len() + "/".len() + MAX_NAME_LENGTH;
        let add = |reserved| (reserved < MAX_PATH_BYTES).then_some(reserved + bytes);
        self.path_bytes.try_update(Ordering::AcqRel, Ordering::Acquire, add).ok()?;
        Some(Reservation { reserved: self.path_bytes.clone(), bytes, may_have_node: AtomicBool::new(false) })
    }
}

impl Drop for ZkSession {
    /// Reads may share the session, and must not keep its nodes alive.
    fn drop(&mut self) {
        self.client.close();
    }
}

/// Closes a session that has expired locally, which its client would keep alive forever. Also ends it locally
/// as soon as a server reports its expiry, so that its guards are lost immediately.
///
/// Closing deletes the session's nodes, so it waits for their lock delay. That of a fixed lease is part of `fixed_until`.
async fn end_on_expiry(session: Weak<ZkSession>, mut states: StateWatcher, is_granted: fn(&Claim) -> bool) {
    let validity =
        |session: Arc<ZkSession>| (session.shared.clone(), *locked(&session.fixed_until), session.clock.clone());
    while let Some((shared, until, clock)) = session.upgrade().map(validity) {
        let expiry = async {
            match shared {
                Some(shared) => shared.until_closable(is_granted).await,
                None => clock.sleep_until(until).await,
            }
        };
        tokio::select! {
            () = expiry => {}
            state = states.changed() => if !state.is_terminated() { continue },
        }
        let Some(session) = session.upgrade() else { return };
        if states.peek_state().is_terminated() || !session.is_valid() {
            return session.end();
        }
    }
}

impl SessionHandle for ZkSession {
    fn session(&self) -> &Session {
        self.shared.as_ref().expect("BUG: the session of a fixed lease is not shared")
    }

    fn has_room(&self) -> bool {
        self.client.may_be_alive() && self.path_bytes.load(Ordering::Acquire) < MAX_PATH_BYTES
    }
}

impl Reservation {
    pub(super) fn set_may_have_node(&self, may_have_node: bool) {
        self.may_have_node.store(may_have_node, Ordering::Release);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !*self.may_have_node.get_mut() {
            self.reserved.fetch_sub(self.bytes, Ordering::AcqRel);
        }
    }
}
