//! The etcd lease of an entry: a session that it shares with others, or a dedicated lease.

use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::Session;
use lock_core::kit::SessionHandle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::unchecked::UncheckedRenewals;
use crate::client::keep_alive::KeepAliveStream;
use crate::client::lineage::Lineage;

/// The maximum number of entries on one session. For each write by a user other than root, etcd checks the privileges
/// on every key of its lease. A session must also fit into the one transaction that moves it after an election.
const MAX_SESSION_ENTRIES: usize = 500;

/// The etcd lease of an entry.
#[derive(Clone)]
pub(crate) struct EtcdLease {
    pub(crate) lineage: Arc<Lineage>,
    pub(crate) ttl: Duration,
    /// `None` for a lease that is dedicated to one claim.
    pub(crate) shared: Option<Arc<SharedLease>>,
    /// The entry's place on a shared lease, until the last copy of the entry is dropped.
    _place: Option<Arc<OwnedSemaphorePermit>>,
}

impl EtcdLease {
    pub(crate) fn dedicated(lineage: Arc<Lineage>, ttl: Duration) -> EtcdLease {
        EtcdLease { lineage, ttl, shared: None, _place: None }
    }

    /// Takes a place on a shared lease; `None` if it is full.
    pub(crate) fn join(shared: Arc<SharedLease>) -> Option<EtcdLease> {
        let place = shared.places.clone().try_acquire_owned().ok()?;
        let lineage = shared.lineage.clone();
        Some(EtcdLease { lineage, ttl: shared.session.ttl(), shared: Some(shared), _place: Some(Arc::new(place)) })
    }

    /// The lease on which keys are written.
    pub(crate) fn current(&self) -> i64 {
        self.lineage.current()
    }

    /// Counts a new key towards the size limit of a shared lease.
    pub(crate) fn count_key(&self, key: &[u8]) {
        if let Some(shared) = &self.shared {
            shared.key_bytes.fetch_add(key.len(), Ordering::Relaxed);
        }
    }
}

/// An etcd lease that carries the renewed locks of one TTL.
pub(crate) struct SharedLease {
    pub(crate) session: Session,
    pub(crate) lineage: Arc<Lineage>,
    /// The keepalive stream, while no heartbeat is in flight.
    pub(crate) stream: Mutex<Option<KeepAliveStream>>,
    /// The approximate size of its keys.
    pub(crate) key_bytes: AtomicUsize,
    /// Keys that are moving to another lease, and must not be deleted as orphans.
    pub(crate) departing: Mutex<HashSet<Vec<u8>>>,
    pub(crate) renewals: UncheckedRenewals,
    places: Arc<Semaphore>,
}

impl SharedLease {
    pub(crate) fn new(session: Session, lineage: Arc<Lineage>) -> SharedLease {
        SharedLease {
            session,
            lineage,
            stream: Mutex::default(),
            key_bytes: AtomicUsize::new(0),
            departing: Mutex::default(),
            renewals: UncheckedRenewals::default(),
            places: Arc::new(Semaphore::new(MAX_SESSION_ENTRIES)),
        }
    }
}

/// The maximum total size of a lease's keys, beyond which another lease is granted. Every renewal reads them in one
/// message, and etcd's clients accept messages of up to four megabytes.
const MAX_KEY_BYTES: usize = 2 << 20;

impl SessionHandle for SharedLease {
    fn session(&self) -> &Session {
        &self.session
    }

    fn has_room(&self) -> bool {
        // On a replaced lease, each grant costs one more read. So new claims get a new session.
        if self.lineage.is_replaced() {
            return false;
        }
        self.places.available_permits() > 0 && self.key_bytes.load(Ordering::Relaxed) < MAX_KEY_BYTES
    }
}
