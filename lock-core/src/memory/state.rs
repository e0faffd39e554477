//! [`State`]: the locks and sessions of a [`MemoryStore`](super::MemoryStore).

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use super::queue::{Entry, LeaseEnd, Queue};
use crate::contract::{Claim, Retention};
use crate::types::{Holder, LockName, Moment, Space};

#[derive(Default)]
pub(super) struct State {
    /// The names that are held or waited for.
    pub(super) lines: BTreeMap<Key, Queue>,
    /// The line that was removed last: the next name takes its memory.
    pub(super) spare: Queue,
    /// The number of lines at which those that have ended untouched are removed.
    pub(super) sweep_at: usize,
    /// End of each session, by its id.
    pub(super) sessions: HashMap<u64, Moment>,
    /// The last token: one counter for all names, which rises with each grant and outlives every
    /// line.
    pub(super) last_token: u64,
    pub(super) last_session: u64,
    /// Moment of the last [`forget`](super::MemoryStore::forget).
    pub(super) forgot: Option<Moment>,
    /// The record for a quorum.
    pub(super) kept: Option<String>,
    /// The run records of each job.
    pub(super) runs: BTreeMap<LockName, String>,
}

/// A name in its space.
pub(super) type Key = (Space, LockName);

pub(super) fn key(claim: &Claim) -> Key {
    (claim.share().space(), claim.name().clone())
}

impl State {
    pub(super) fn until(&self, until: LeaseEnd) -> Moment {
        match until {
            LeaseEnd::Moment(moment) => moment,
            LeaseEnd::Session(id) => self.sessions.get(&id).copied().unwrap_or(Moment::from_nanos(0)),
        }
    }

    /// Changes the line of a name, without the entries that have ended by `now`. The waiters that
    /// can be granted afterwards are woken, and a line that is empty is removed.
    pub(super) fn change<T>(&mut self, key: &Key, now: Moment, change: impl FnOnce(&mut Queue, &mut u64) -> T) -> T {
        let mut line = self.lines.remove(key).unwrap_or_else(|| std::mem::take(&mut self.spare));
        line.retain(|entry| self.until(entry.until) > now);
        let changed = change(&mut line, &mut self.last_token);
        line.wake_admitted();
        match line.is_over(now) {
            true => self.spare = line,
            false => drop(self.lines.insert(key.clone(), line)),
        }
        if self.lines.len() > self.sweep_at {
            self.sweep(now);
        }
        changed
    }

    fn sweep(&mut self, now: Moment) {
        let mut lines = std::mem::take(&mut self.lines);
        lines.retain(|_, line| line.iter().any(|entry| self.until(entry.until) > now) || line.has_mark(now));
        (self.sweep_at, self.lines) = ((2 * lines.len()).max(64), lines);
    }

    /// How far back it remembers its grants.
    pub(super) fn retention(&self, now: Moment) -> Retention {
        match self.forgot {
            // The realm ends with the store, so that there is no grant of this realm that it could have
            // forgotten.
            None => Retention::Complete,
            Some(forgot) => Retention::Since(now.since(forgot)),
        }
    }

    /// Opens a session that lasts until then; returns its id.
    pub(super) fn open_session(&mut self, until: Moment) -> u64 {
        self.last_session += 1;
        self.sessions.insert(self.last_session, until);
        self.last_session
    }

    /// Extends a session. Returns false if it has ended.
    pub(super) fn extend_session(&mut self, id: u64, now: Moment, ttl: Duration) -> bool {
        let until = self.sessions.get_mut(&id).filter(|until| **until > now);
        match until {
            Some(until) => *until = now.after(ttl),
            None => drop(self.sessions.remove(&id)),
        }
        self.sessions.contains_key(&id)
    }

    /// The entries of a session: leases and places in lines, with their holders.
    pub(super) fn entries(&self, id: u64) -> HashSet<(Key, Holder)> {
        let of_line = |(key, line): (&Key, &Queue)| {
            let own = line.iter().filter(|entry| entry.until.is_session(id));
            own.map(|entry| (key.clone(), entry.holder)).collect::<Vec<_>>()
        };
        self.lines.iter().flat_map(of_line).collect()
    }

    /// Deletes the entry of this holder, if the session has it.
    pub(super) fn delete_entry(&mut self, key: &Key, holder: Holder, id: u64, now: Moment) {
        let is_own = |entry: &Entry| entry.until.is_session(id) && entry.holder == holder;
        self.change(key, now, |line, _| line.retain(|entry| !is_own(entry)));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::sync::locked;
    use crate::{Locks, MemoryStore};

    #[tokio::test(start_paused = true)]
    async fn names_whose_minimum_hold_has_ended_are_forgotten() {
        let store = MemoryStore::new();
        let locks = Locks::new(store.clone());
        for name in 0..1000 {
            let lock = locks.lock(name.to_string()).hold_at_least(Duration::from_secs(1));
            lock.run(async |_| ()).await.unwrap();
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        assert!(locked(&store.0.state).lines.len() < 100);
    }
}
