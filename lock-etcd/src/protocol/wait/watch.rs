//! [`Watch`]: the recent changes of one queue, and the claims of this process that wait for them.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use etcd_client::{EventType, WatchResponse};
use lock_core::kit::locked;
use lock_core::{Error, HeldBy, Result};
use tokio::sync::watch::{Receiver, Sender};

use crate::client::Client;
use crate::layout::keys::LockKey;

/// The maximum number of recorded changes. They bridge the gap between a waiter's read and its wait.
const MAX_CHANGES: usize = 256;

/// The key under which waiters subscribe to every change.
const ANY_KEY: &[u8] = b"";

#[derive(Default)]
pub(super) struct Watch {
    /// The only key that is watched; `None` for the whole queue.
    pub(super) only_key: Option<Vec<u8>>,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    phase: Phase,
    changes: VecDeque<Change>,
    /// When the watch is live, `changes` is complete after this revision.
    complete_from: i64,
    /// Wakes the waiters for each key.
    subscribers: HashMap<Vec<u8>, Sender<()>>,
    /// The number of local calls that are deleting each key. Their replies carry more information than the events, so
    /// the replies wake the subscribers instead.
    pending_deletions: HashMap<Vec<u8>, u32>,
    /// Nobody has waited since the last idle check.
    is_idle: bool,
    /// The known waiting entries of this process, by create revision.
    pub(super) queue: BTreeMap<i64, Vec<u8>>,
    /// The holder that the last of them saw.
    pub(super) known_holder: HeldBy,
}

#[derive(Default)]
pub(super) enum Phase {
    #[default]
    Opening,
    Live,
    /// No longer used. A waiter opens another watch.
    Closed,
    Failed(Error),
}

/// A key that was written or deleted.
#[derive(Clone, Default)]
pub(super) struct Change {
    pub(super) revision: i64,
    pub(super) key: Vec<u8>,
    pub(super) is_creation: bool,
    /// The head of the queue at this revision, if a release by this process has read it.
    pub(super) next_head: Option<LockKey>,
}

/// How the wait for a deletion ended.
pub(super) enum Woken {
    Deleted(Change),
    /// The waiter must read the queue.
    Unknown,
    Closed,
}

impl Watch {
    /// Waits for `count` changes that matter after revision `seen`, or until the watch cannot tell. Returns false if
    /// the watch was closed.
    pub(super) async fn wait(&self, seen: i64, count: usize, matters: impl Fn(&Change) -> bool) -> Result<bool> {
        loop {
            let mut woken = {
                let mut state = locked(&self.state);
                let later = state.changes.iter().filter(|change| change.revision > seen && matters(change));
                match &state.phase {
                    Phase::Closed => return Ok(false),
                    Phase::Failed(error) => return Err(error.clone()),
                    // Changes from before the watch began are visible only to another read.
                    Phase::Live if state.complete_from > seen || later.count() >= count => return Ok(true),
                    Phase::Live | Phase::Opening => state.subscribe(ANY_KEY),
                }
            };
            _ = woken.changed().await;
        }
    }

    /// Waits until the key with this create revision, which existed at revision `seen`, may have been deleted.
    pub(super) async fn wait_for_deletion(
        &self,
        client: &Client,
        key: &[u8],
        created: i64,
        seen: i64,
    ) -> Result<Woken> {
        // The first stage lasts until the watch is live.
        let (mut woken, has_gap) = loop {
            let mut opened = {
                let mut state = locked(&self.state);
                // Subscribed under the same lock as the checks, so that no change is missed.
                let woken = state.subscribe(key);
                if let Some(deletion) = state.settled_deletion(key, seen) {
                    return Ok(Woken::Deleted(deletion.clone()));
                }
                match &state.phase {
                    Phase::Failed(error) => return Err(error.clone()),
                    Phase::Closed => return Ok(Woken::Closed),
                    Phase::Live => break (woken, state.may_have_missed(key, seen)),
                    Phase::Opening => woken,
                }
            };
            _ = opened.changed().await;
        };
        if has_gap {
            // The key may have been deleted, and even created again, before the watch began.
            let reply = client.get("reading the previous queue entry", key, None).await?;
            if LockKey::first(&reply).is_none_or(|found| found.create_revision != created) {
                return Ok(Woken::Unknown);
            }
        }
        // From now on, any notification ends the wait.
        _ = woken.changed().await;
        drop(woken);
        let mut state = locked(&self.state);
        state.is_idle = false;
        if let Some(deletion) = state.settled_deletion(key, seen) {
            return Ok(Woken::Deleted(deletion.clone()));
        }
        match &state.phase {
            Phase::Failed(error) => Err(error.clone()),
            _ => Ok(Woken::Unknown),
        }
    }

    /// Records the events of a response. Returns false if the watch is over.
    pub(super) fn deliver(&self, response: &WatchResponse) -> bool {
        if response.created() {
            self.go_live(response.header().map_or(i64::MAX, |header| header.revision()));
        }
        let mut state = locked(&self.state);
        for (event, kv) in response.events().iter().filter_map(|event| Some((event.event_type(), event.kv()?))) {
            let is_creation = event == EventType::Put && kv.create_revision() == kv.mod_revision();
            state.record(Change { revision: kv.mod_revision(), key: kv.key().to_vec(), is_creation, next_head: None });
            if !state.pending_deletions.contains_key(kv.key()) {
                state.wake(kv.key());
            }
            state.wake(ANY_KEY);
        }
        !state.is_over()
    }

    /// From now on the watch covers everything after `revision`.
    fn go_live(&self, revision: i64) {
        locked(&self.state).complete_from = revision;
        self.advance(Phase::Live);
    }

    /// Enters this phase and wakes all waiters, unless the watch is over.
    pub(super) fn advance(&self, phase: Phase) {
        let mut state = locked(&self.state);
        if !state.is_over() {
            state.phase = phase;
            for subscribers in state.subscribers.values() {
                subscribers.send_replace(());
            }
        }
    }

    /// Closes the watch if nobody has waited on it since the last call.
    pub(super) fn close_if_idle(&self) -> bool {
        let mut state = locked(&self.state);
        state.subscribers.retain(|_, subscribers| !subscribers.is_closed());
        if std::mem::replace(&mut state.is_idle, true) && state.subscribers.is_empty() {
            state.phase = Phase::Closed;
        }
        state.is_over()
    }
}

impl State {
    pub(super) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Closed | Phase::Failed(_))
    }

    /// True if no claim uses the watch, other than the one with this create revision.
    pub(super) fn serves_only(&self, created: Option<i64>) -> bool {
        self.queue.keys().all(|other| Some(*other) == created) && self.subscribers.values().all(Sender::is_closed)
    }

    /// The last recorded change of this key after revision `seen`.
    fn last_change(&self, key: &[u8], seen: i64) -> Option<&Change> {
        self.changes.iter().rfind(|change| change.revision > seen && change.key == key)
    }

    /// The key's deletion after `seen`, unless the reply to a local release is still to come with the next head.
    fn settled_deletion(&self, key: &[u8], seen: i64) -> Option<&Change> {
        let deletion = self.last_change(key, seen)?;
        let awaits_reply = deletion.next_head.is_none() && self.pending_deletions.contains_key(key);
        if awaits_reply { None } else { Some(deletion) }
    }

    /// True if the key may have changed after `seen`, although no such change is recorded.
    fn may_have_missed(&self, key: &[u8], seen: i64) -> bool {
        self.complete_from > seen && self.last_change(key, seen).is_none()
    }

    fn subscribe(&mut self, key: &[u8]) -> Receiver<()> {
        self.is_idle = false;
        self.subscribers.entry(key.to_vec()).or_default().subscribe()
    }

    fn wake(&self, key: &[u8]) {
        if let Some(subscribers) = self.subscribers.get(key) {
            subscribers.send_replace(());
        }
    }

    /// Records a change. The watch and the call that deleted a key may both report it, in any order.
    fn record(&mut self, change: Change) {
        let is_same = |known: &&mut Change| known.revision == change.revision && known.key == change.key;
        if let Some(known) = self.changes.iter_mut().rfind(is_same) {
            known.next_head = known.next_head.take().or(change.next_head);
            return;
        }
        self.changes.push_back(change);
        if self.changes.len() > MAX_CHANGES {
            let forgotten = self.changes.pop_front().map_or(0, |change| change.revision);
            self.complete_from = self.complete_from.max(forgotten);
        }
    }
}

/// A local deletion of a key that is awaiting its reply.
pub(crate) struct PendingDeletion {
    watch: Arc<Watch>,
    key: Vec<u8>,
}

impl PendingDeletion {
    pub(super) fn new(watch: Arc<Watch>, key: &[u8]) -> PendingDeletion {
        *locked(&watch.state).pending_deletions.entry(key.to_vec()).or_default() += 1;
        PendingDeletion { watch, key: key.to_vec() }
    }

    /// Records that the key was deleted at this revision.
    pub(crate) fn finish(self, revision: i64, next_head: Option<LockKey>) {
        locked(&self.watch.state).record(Change { revision, key: self.key.clone(), is_creation: false, next_head });
    }
}

impl Drop for PendingDeletion {
    fn drop(&mut self) {
        let mut state = locked(&self.watch.state);
        if let Some(calls) = state.pending_deletions.get_mut(&self.key) {
            *calls -= 1;
            if *calls == 0 {
                state.pending_deletions.remove(&self.key);
            }
        }
        // Without a reply, the subscribers read the queue themselves.
        state.wake(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn log(live_from: i64, changes: &[(i64, bool)]) -> Watch {
        let log = Watch::default();
        log.go_live(live_from);
        let changes =
            changes.iter().map(|&(revision, is_creation)| Change { revision, is_creation, ..Change::default() });
        locked(&log.state).changes.extend(changes);
        log
    }

    #[test]
    fn wait_ends_after_enough_relevant_changes() {
        let log = log(3, &[(4, false), (5, true), (6, false)]);
        let is_over = |seen, count| log.wait(seen, count, |change| !change.is_creation).now_or_never().is_some();
        assert!(is_over(3, 2) && !is_over(3, 3));
        assert!(is_over(4, 1) && !is_over(4, 2));
        assert!(is_over(2, 9), "a wait from before the watch began did not end");
    }

    #[test]
    fn closed_watch_is_distinguished_from_a_change() {
        let log = log(3, &[]);
        assert!(!log.close_if_idle(), "a new watch was closed as idle");
        assert!(log.close_if_idle());
        assert!(matches!(log.wait(3, 1, |_| true).now_or_never(), Some(Ok(false))));
    }
}
