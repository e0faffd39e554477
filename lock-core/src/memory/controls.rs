//! What tests do to a [`MemoryStore`].

use super::MemoryStore;
use super::state::State;
use crate::sync::locked;
use crate::words::{LossReason, Realm};

impl MemoryStore {
    /// This store, which says that it survives these faults; for tests.
    #[cfg(feature = "test-util")]
    pub(crate) fn surviving(mut self, faults: crate::words::Faults) -> MemoryStore {
        std::sync::Arc::get_mut(&mut self.0).expect("BUG: a store is described before it is cloned").survives = faults;
        self
    }

    /// Ends every session, as a server would after missed heartbeats. For tests.
    pub fn end_sessions(&self) {
        let Some(sessions) = &self.0.sessions else { return };
        locked(&self.0.state).sessions.clear();
        sessions.end_all(LossReason::SessionEnded);
    }

    /// Discards all state and starts a new realm, like a restarted server without persistence. Its
    /// [`Retention`](crate::Retention) then counts from this moment. For tests.
    pub fn forget(&self) {
        let now = self.0.clock.now();
        let mut state = locked(&self.0.state);
        *state = State { forgot: Some(now), ..State::default() };
        *locked(&self.0.realm) = Realm::fresh("memory");
        drop(state);
        self.end_sessions();
    }
}
