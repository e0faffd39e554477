//! The run records of a [`MemoryStore`].

use std::ops::Bound;

use async_trait::async_trait;

use super::MemoryStore;
use super::state::key;
use crate::contract::{Claim, RunStore, StoredRuns};
use crate::types::sync::locked;
use crate::types::{LockName, Result};

#[async_trait]
impl RunStore for MemoryStore {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        Ok(locked(&self.memory.state).runs.get(name).map(StoredRuns::new))
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let now = self.memory.clock.now();
        let mut state = locked(&self.memory.state);
        let holds =
            holder.is_none_or(|claim| state.change(key(claim), now, |queue, _| queue.held_mut(claim).is_some()));
        if !holds || state.runs.get(name) != before.map(|before| &before.text) {
            return Ok(false);
        }
        match text {
            Some(text) => state.runs.insert(name.clone(), text.to_owned()),
            None => state.runs.remove(name),
        };
        Ok(true)
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        Ok(locked(&self.memory.state)
            .runs
            .range::<LockName, _>(range)
            .take(limit)
            .map(|(name, _)| name.clone())
            .collect())
    }
}
