//! [`MemorySession`]: a session of a [`MemoryStore`](super::MemoryStore).

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;

use super::queue::Wakeup;
use super::state::{Key, Memory, key};
use crate::contract::{Claim, RenewalOutcome, Session};
use crate::kit::{Heartbeat, SessionBackend, SessionHandle};
use crate::types::sync::locked;
use crate::types::{Clock, Holder, Result};

/// A session that carries leases in memory.
pub(super) struct MemorySession {
    pub(super) session: Session,
    pub(super) id: u64,
}

/// State that the store keeps with each claim.
#[derive(Default)]
pub(super) struct ClaimState {
    /// The session that carries it.
    pub(super) session: Mutex<Option<Arc<MemorySession>>>,
    pub(super) wakeup: Arc<Wakeup>,
    pub(super) granted: AtomicBool,
}

impl SessionHandle for MemorySession {
    fn session(&self) -> &Session {
        &self.session
    }

    fn has_room(&self) -> bool {
        true
    }
}

#[async_trait]
impl SessionBackend for Memory {
    type Handle = MemorySession;
    type Entry = (Key, Holder);

    fn session_ttl(&self, ttl: Duration) -> Duration {
        ttl
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<MemorySession>> {
        let pending = Session::start(&self.clock);
        let id = locked(&self.state).open_session(self.clock.now(), ttl);
        Ok(Arc::new(MemorySession { session: pending.established(id, ttl), id }))
    }

    fn granted_entry(&self, handle: &Arc<MemorySession>, claim: &Claim) -> Option<Self::Entry> {
        let own = claim.store_state(ClaimState::default);
        let is_here = locked(&own.session).as_ref().is_some_and(|session| Arc::ptr_eq(session, handle));
        (is_here && own.granted.load(Ordering::Acquire)).then(|| (key(claim), claim.holder()))
    }

    async fn heartbeat(
        &self,
        handle: &Arc<MemorySession>,
        clock: &Clock,
        granted: Vec<(Claim, Self::Entry)>,
    ) -> Result<Heartbeat<Self::Entry>> {
        let since = clock.now();
        let mut state = locked(&self.state);
        if !state.extend_session(handle.id, self.clock.now(), handle.session.ttl()) {
            return Ok(Heartbeat::Gone);
        }
        let mut entries = state.entries(handle.id);
        for (claim, entry) in &granted {
            // After a break, a late request can queue the same holder again. That entry is not its lease.
            let lease = state.queues.get_mut(&key(claim)).and_then(|queue| queue.held_mut(claim));
            if lease.is_none() {
                entries.remove(entry);
            }
        }
        let entries = Arc::new(entries);
        Ok(Heartbeat::Alive { since, ttl: handle.session.ttl(), granted: Arc::new(granted), entries })
    }

    async fn confirm_lost(
        &self,
        _handle: &Arc<MemorySession>,
        missing: Vec<(Claim, &Self::Entry)>,
    ) -> Result<Vec<Claim>> {
        Ok(missing.into_iter().map(|(claim, _)| claim).collect())
    }

    async fn renew_single(&self, _: &Clock, claim: &Claim) -> Result<RenewalOutcome> {
        Ok(self.renew_lease(claim))
    }

    async fn delete_orphans(&self, handle: &Arc<MemorySession>, entries: &HashSet<Self::Entry>) -> Result<()> {
        let mut state = locked(&self.state);
        let owners: HashSet<Holder> = handle.session.claims().iter().map(Claim::holder).collect();
        let mut orphans: Vec<_> = entries.iter().filter(|(_, holder)| !owners.contains(holder)).collect();
        // Sorted, so that waiters wake in the same order in every run of a seeded test.
        orphans.sort();
        for (key, holder) in orphans {
            state.delete_entry(key, *holder, handle.id, self.clock.now());
        }
        Ok(())
    }

    fn needs_session(&self, _: &MemorySession) -> bool {
        false
    }

    async fn close_idle(&self, handle: Arc<MemorySession>) {
        let mut state = locked(&self.state);
        // An entry that is left may block a revoked lock, so it lasts until the session expires.
        if state.entries(handle.id).is_empty() {
            state.sessions.remove(&handle.id);
        }
    }
}
