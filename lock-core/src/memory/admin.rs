//! The diagnosis and the test controls of a [`MemoryStore`].

use super::MemoryStore;
use super::queue::Queue;
use super::state::State;
use crate::contract::Finding;
use crate::types::sync::locked;
use crate::types::{LossReason, Realm};

impl MemoryStore {
    /// A store that reports these guarantees, and waits and expires as they say; for tests.
    #[cfg(feature = "test-util")]
    pub(crate) fn imitating(guarantees: crate::Guarantees) -> MemoryStore {
        let mut store = match guarantees.expiry {
            Some(crate::Expiry::Session(_)) => MemoryStore::with_sessions(crate::Clock::system()),
            _ => MemoryStore::new(),
        };
        let memory = std::sync::Arc::get_mut(&mut store.memory).expect("BUG: a new store has no clones");
        memory.imitates = Some(guarantees);
        memory.queues = guarantees.waiting == crate::WaitStyle::Queued;
        store
    }

    /// Another client of the same data. On a shared session, one client's renewals would keep the other's leases.
    #[cfg(feature = "test-util")]
    pub(crate) fn with_own_sessions(&self) -> MemoryStore {
        let sessions = self.sessions.is_some().then(crate::kit::Sessions::new);
        MemoryStore { memory: self.memory.clone(), sessions }
    }

    /// Ends every session, as a server would after missed heartbeats. For tests.
    pub fn end_sessions(&self) {
        let Some(sessions) = &self.sessions else { return };
        locked(&self.memory.state).sessions.clear();
        sessions.end_all(LossReason::SessionEnded);
    }

    /// Discards all state and starts a new realm, like a restarted server without persistence. Its
    /// [`Retention`](crate::Retention) then counts from this moment. For tests.
    pub fn forget(&self) {
        let now = self.memory.clock.now();
        let mut state = locked(&self.memory.state);
        *state = State { forgot: Some(now), ..State::default() };
        *locked(&self.memory.realm) = Realm::fresh("memory");
        drop(state);
        self.end_sessions();
    }
}

impl MemoryStore {
    /// The finding codes that every diagnosis includes.
    pub const FINDING_CODES: &'static [&'static str] = &["scope", "retention", "realm", "locks"];

    pub(super) fn findings(&self) -> Vec<Finding> {
        let now = self.memory.clock.now();
        let state = locked(&self.memory.state);
        let held = state.queues.values().flat_map(Queue::holders);
        let held = held.filter(|entry| state.until(entry.until) > now).count();
        let queued = state.queues.values().flat_map(Queue::waiters).count();
        let retention = match state.forgot {
            None => Finding::info("retention", "no state has been lost; all state ends with the process"),
            Some(forgot) => {
                let text =
                    format!("all state was lost {:?} ago: earlier leases and tokens are forgotten", now.since(forgot));
                Finding::warning("retention", text)
            }
        };
        vec![
            Finding::info("scope", "the locks are in this process's memory and do not exclude other processes"),
            retention,
            Finding::info("realm", locked(&self.memory.realm).to_string()),
            Finding::info("locks", format!("locks held: {held}, waiters: {queued}")),
        ]
    }
}
