//! [`Memory`] and [`State`]: the locks and sessions that the clones of a [`MemoryStore`](super::MemoryStore) share.

use std::collections::{BTreeMap, HashMap, HashSet, btree_map};
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;

use super::queue::{Entry, LeaseEnd, Queue};
use crate::contract::{Claim, RenewalOutcome, Retention};
use crate::types::sync::locked;
use crate::types::{Clock, Guarantees, Holder, LockName, Moment, Realm, Space};

#[derive(Default)]
pub(super) struct State {
    /// The names that are held or waited for.
    pub(super) queues: BTreeMap<Key, Queue>,
    /// The most recently removed queue, whose allocation the next name reuses.
    pub(super) spare: Queue,
    /// The number of queues at which expired ones are swept.
    pub(super) sweep_at: usize,
    /// End of each session, by its id.
    pub(super) sessions: HashMap<u64, Moment>,
    /// The last token. One counter serves all names, rises with each grant, and outlives every queue.
    pub(super) last_token: u64,
    pub(super) last_session: u64,
    /// Moment of the last [`forget`](super::MemoryStore::forget).
    pub(super) forgot: Option<Moment>,
    /// The record for a quorum.
    pub(super) quorum_record: Option<String>,
    /// The run records of each job.
    pub(super) runs: BTreeMap<LockName, String>,
}

/// A name in its space.
pub(super) type Key = (Space, LockName);

pub(super) fn key(claim: &Claim) -> Key {
    (claim.share().space(), claim.name().clone())
}

fn expiry(until: LeaseEnd, sessions: &HashMap<u64, Moment>) -> Moment {
    match until {
        LeaseEnd::Moment(moment) => moment,
        LeaseEnd::Session(id) => sessions.get(&id).copied().unwrap_or(Moment::from_nanos(0)),
    }
}

impl State {
    pub(super) fn until(&self, until: LeaseEnd) -> Moment {
        expiry(until, &self.sessions)
    }

    /// Drops a name's expired entries and applies `change` to its queue. Then wakes the waiters that can be
    /// granted, and removes the queue if it is empty.
    pub(super) fn change<T>(&mut self, key: Key, now: Moment, change: impl FnOnce(&mut Queue, &mut u64) -> T) -> T {
        let mut slot = self.queues.entry(key);
        let queue = match &mut slot {
            btree_map::Entry::Occupied(slot) => slot.get_mut(),
            btree_map::Entry::Vacant(_) => &mut self.spare,
        };
        queue.retain(|entry| expiry(entry.until, &self.sessions) > now);
        let changed = change(queue, &mut self.last_token);
        queue.wake_admitted();
        let is_over = queue.is_over(now);
        match slot {
            btree_map::Entry::Occupied(slot) if is_over => self.spare = slot.remove(),
            btree_map::Entry::Vacant(slot) if !is_over => _ = slot.insert(std::mem::take(&mut self.spare)),
            btree_map::Entry::Occupied(_) | btree_map::Entry::Vacant(_) => {}
        }
        if self.queues.len() > self.sweep_at {
            self.sweep(now);
        }
        changed
    }

    fn sweep(&mut self, now: Moment) {
        let mut queues = std::mem::take(&mut self.queues);
        queues.retain(|_, queue| queue.iter().any(|entry| self.until(entry.until) > now) || queue.has_mark(now));
        self.sweep_at = (2 * queues.len()).max(64);
        self.queues = queues;
    }

    /// How far back it remembers its grants.
    pub(super) fn retention(&self, now: Moment) -> Retention {
        match self.forgot {
            // The realm ends with the store, so no grant in this realm can have been lost.
            None => Retention::Complete,
            Some(forgot) => Retention::Since(now.since(forgot)),
        }
    }

    /// Opens a session and returns its id. Forgets those that have expired.
    pub(super) fn open_session(&mut self, now: Moment, ttl: Duration) -> u64 {
        self.sessions.retain(|_, until| *until > now);
        self.last_session += 1;
        self.sessions.insert(self.last_session, now.after(ttl));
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

    /// A session's leases and queue entries, with their holders.
    pub(super) fn entries(&self, id: u64) -> HashSet<(Key, Holder)> {
        let of_queue = |(key, queue): (&Key, &Queue)| {
            let own = queue.iter().filter(|entry| entry.until.is_session(id));
            own.map(|entry| (key.clone(), entry.holder)).collect::<Vec<_>>()
        };
        self.queues.iter().flat_map(of_queue).collect()
    }

    /// Deletes the entry of this holder, if the session has it.
    pub(super) fn delete_entry(&mut self, key: &Key, holder: Holder, id: u64, now: Moment) {
        let is_own = |entry: &Entry| entry.until.is_session(id) && entry.holder == holder;
        self.change(key.clone(), now, |queue, _| queue.retain(|entry| !is_own(entry)));
    }
}

/// The state shared by the clones of a store.
///
/// Lock order: `state`, then `realm`.
pub(super) struct Memory {
    pub(super) clock: Clock,
    pub(super) realm: Mutex<Realm>,
    pub(super) state: Mutex<State>,
    /// Notifies observers of every change.
    pub(super) changes: Notify,
    /// The guarantees of the store that it imitates in a test.
    pub(super) imitates: Option<Guarantees>,
    /// True if waiting claims are queued.
    pub(super) queues: bool,
}

impl Memory {
    /// Renews a lease with an individual TTL.
    pub(super) fn renew_lease(&self, claim: &Claim) -> RenewalOutcome {
        let now = self.clock.now();
        locked(&self.state).change(key(claim), now, |queue, _| match queue.held_mut(claim) {
            Some(held) => {
                held.until = LeaseEnd::Moment(now.after(claim.ttl()));
                RenewalOutcome::HeldFor(claim.ttl())
            }
            None => RenewalOutcome::NotHeld,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::types::sync::locked;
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
        assert!(locked(&store.memory.state).queues.len() < 100);
    }
}
