//! The diagnosis of a [`MemoryStore`].

use super::MemoryStore;
use super::queue::Queue;
use crate::contract::Finding;
use crate::sync::locked;

impl MemoryStore {
    /// The finding codes that every diagnosis includes.
    pub const FINDING_CODES: &'static [&'static str] = &["scope", "retention", "realm", "locks"];

    pub(super) fn findings(&self) -> Vec<Finding> {
        let now = self.0.clock.now();
        let state = locked(&self.0.state);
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
            Finding::info("realm", locked(&self.0.realm).to_string()),
            Finding::info("locks", format!("locks held: {held}, waiters: {queued}")),
        ]
    }
}
