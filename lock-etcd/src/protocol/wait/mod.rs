//! Waiting for a queue to move, with one long-lived watch for each name.
//!
//! etcd serves a watch that starts at a past revision on a tick of 100 ms, which would limit each waiter to ten
//! handovers a second. So a watch starts from now and stays open for later waiters, and a waiter rereads its
//! predecessor unless the watch covers everything since its own read.
//!
//! A watch of the whole queue wakes its process at every release. So a process's only waiter in a long queue watches
//! just its predecessor's key. Processes reuse their keys, so this watch also lasts while they take turns.
//!
//! If the holder is in this process too, its release reads the new head of the queue, and the reply wakes the waiter.
//! A handover within one process is therefore one step.

mod watch;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use etcd_client::{WatchFilterType, WatchOptions, WatchResponse};
use lock_core::kit::locked;
use lock_core::{Claim, Contention, HeldBy, Result, Share};

use self::watch::{Change, PendingDeletion, Phase, Watch, Woken};
use super::claim::{ClaimState, Entry, MAX_SHORT_QUEUE};
use super::waiting::{Predecessor, Turn};
use crate::client::Client;
use crate::client::watch::{SharedStream, Sink, watch_ended};
use crate::layout::keys::limit_of_dir;

/// The number of keys ahead from which a waiter watches only its predecessor. Closer to the head, opening a watch
/// could delay the handover.
const MIN_AHEAD_TO_WATCH_KEY: u32 = 3;

/// Watches by key range. Lock order: the map first, then the state of a watch.
type WatchMap = Arc<Mutex<ByRange>>;
type ByRange = HashMap<Vec<u8>, Arc<Watch>>;

/// What a watch reports.
#[derive(Clone, Copy)]
enum Events {
    Deletions,
    Changes,
}

/// The watches of one handle.
pub(crate) struct Watches {
    client: Arc<Client>,
    stream: SharedStream<Feed>,
    /// For exclusive waiters, which need only deletions.
    deletions: WatchMap,
    /// For sharers and observers, which also need writes: a downgrade is one.
    changes: WatchMap,
}

impl Watches {
    pub(super) fn new(client: Arc<Client>) -> Watches {
        Watches {
            stream: SharedStream::new(client.clone()),
            client,
            deletions: Arc::default(),
            changes: Arc::default(),
        }
    }

    /// Waits until the lock may have become free for this claim.
    pub(crate) async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        let state = ClaimState::of(claim);
        let Some(entry) = state.entry() else { return Ok(()) };
        let seen = i64::try_from(held.version).unwrap_or(i64::MAX);
        if entry.is_sharer() {
            // A new key admits nobody, and a reader that leaves admits no other reader.
            let matters = |change: &Change| {
                !change.is_creation && (entry.dir != Share::Read || limit_of_dir(&entry.range, &change.key).is_none())
            };
            let count = entry.waiting.awaited_changes.max(1) as usize;
            while !self.watch_changes(&entry.range)?.wait(seen, count, matters).await? {}
            return Ok(());
        }
        let deletion = self.wait_for_predecessor(&entry, seen).await?;
        // A dedicated lease is renewed by the next request, and its guard counts from then. That request must read the
        // key linearizably, or a guard whose key was revoked in the meantime would outlast the block.
        let expects_grant = deletion.is_some() && entry.create_revision.is_some() && entry.lease.shared.is_some();
        // The release has read that the key exists and is the head, as the claim's own read would.
        let handover = deletion.filter(|it| it.next_head.as_ref().is_some_and(|head| entry.is_current(head)));
        state.update(&entry.key, |stored| {
            stored.waiting.predecessor = None;
            stored.waiting.turn = if let Some(handover) = handover
                && expects_grant
                && stored.create_revision == entry.create_revision
            {
                Some(Turn::HandedOver { revision: handover.revision })
            } else if expects_grant {
                Some(Turn::Likely)
            } else {
                None
            };
        });
        Ok(())
    }

    /// Waits until the entry's predecessor may be gone, and returns its deletion if that was seen.
    async fn wait_for_predecessor(&self, entry: &Entry, seen: i64) -> Result<Option<Change>> {
        let Some(Predecessor { key, create_revision }) = &entry.waiting.predecessor else { return Ok(None) };
        loop {
            let watch = self.watch_deletions(entry)?;
            match watch.wait_for_deletion(&self.client, key, *create_revision, seen).await? {
                Woken::Deleted(deletion) => return Ok(Some(deletion)),
                Woken::Unknown => return Ok(None),
                Woken::Closed => {}
            }
        }
    }

    /// Waits until any key of this range may have changed after revision `seen`.
    pub(super) async fn wait_for_any_change(&self, range: &[u8], seen: i64) -> Result<()> {
        while !self.watch_changes(range)?.wait(seen, 1, |_| true).await? {}
        Ok(())
    }

    /// Returns `true` if this process has recently waited in this range.
    pub(super) fn is_watched(&self, range: &[u8]) -> bool {
        self.find(range).is_some()
    }

    /// The last local entry and the holder that it saw, if many claims of this process are waiting.
    pub(super) fn last_of_long_queue(&self, range: &[u8]) -> Option<(Predecessor, HeldBy)> {
        let watch = self.find(range)?;
        let state = locked(&watch.state);
        if state.queue.len() <= MAX_SHORT_QUEUE as usize {
            return None;
        }
        let (create_revision, key) = state.queue.last_key_value()?;
        Some((Predecessor { key: key.clone(), create_revision: *create_revision }, state.known_holder.clone()))
    }

    /// The next older entry of this process.
    pub(super) fn predecessor_of(&self, entry: &Entry) -> Option<Predecessor> {
        let watch = self.find(&entry.range)?;
        let state = locked(&watch.state);
        let older = state.queue.range(..entry.create_revision?).next_back();
        older.map(|(create_revision, key)| Predecessor { key: key.clone(), create_revision: *create_revision })
    }

    /// Removes an entry that is being withdrawn, or no longer exists.
    pub(super) fn remove_entry(&self, entry: &Entry) {
        if let Some(watch) = self.find(&entry.range)
            && let Some(created) = entry.create_revision
        {
            locked(&watch.state).queue.remove(&created);
        }
    }

    /// Notes that this process is deleting the entry's key; `None` if no local waiter is likely to be next.
    pub(super) fn start_deletion(&self, entry: &Entry) -> Option<PendingDeletion> {
        Some(PendingDeletion::new(self.find(&entry.range).filter(|watch| watch.only_key.is_none())?, &entry.key))
    }

    fn find(&self, range: &[u8]) -> Option<Arc<Watch>> {
        current_watch(&locked(&self.deletions), range).cloned()
    }

    /// Finds or opens the watch of all changes in this range.
    fn watch_changes(&self, range: &[u8]) -> Result<Arc<Watch>> {
        let watches = locked(&self.changes);
        if let Some(watch) = current_watch(&watches, range) {
            return Ok(watch.clone());
        }
        self.open(Events::Changes, watches, range, Watch::default())
    }

    /// Finds or opens the watch that suits an exclusive waiter, and adds the waiter to it.
    fn watch_deletions(&self, entry: &Entry) -> Result<Arc<Watch>> {
        let watches = locked(&self.deletions);
        let current = current_watch(&watches, &entry.range);
        let only_key = key_to_watch(entry, current);
        if let Some(watch) = current
            && watch.only_key.as_ref() == only_key
        {
            add_waiter(watch, entry);
            return Ok(watch.clone());
        }
        let watch = Watch { only_key: only_key.cloned(), ..Watch::default() };
        add_waiter(&watch, entry);
        self.open(Events::Deletions, watches, &entry.range, watch)
    }

    /// Starts a watch, in place of any other for its range. `watches` is the locked map for these `events`.
    fn open(
        &self,
        events: Events,
        mut watches: MutexGuard<'_, ByRange>,
        range: &[u8],
        watch: Watch,
    ) -> Result<Arc<Watch>> {
        let watch = Arc::new(watch);
        if let Some(replaced) = watches.insert(range.to_vec(), watch.clone()) {
            replaced.advance(Phase::Closed);
        }
        // A feed locks the map when it is dropped.
        drop(watches);
        let map = match events {
            Events::Deletions => self.deletions.clone(),
            Events::Changes => self.changes.clone(),
        };
        self.stream.watch(Feed { watch: watch.clone(), map, range: range.to_vec(), events })?;
        Ok(watch)
    }
}

/// The watch of this range, unless it is over.
fn current_watch<'a>(watches: &'a ByRange, range: &[u8]) -> Option<&'a Arc<Watch>> {
    watches.get(range).filter(|watch| !locked(&watch.state).is_over())
}

/// Records a waiter that has a key, so that later claims of this process can queue behind it.
fn add_waiter(watch: &Watch, entry: &Entry) {
    let Some(created) = entry.create_revision else { return };
    let mut state = locked(&watch.state);
    state.queue.insert(created, entry.key.clone());
    state.known_holder = entry.waiting.known_holder.clone();
}

/// The predecessor's key, if watching it alone is enough and worth a new watch. `None` for the whole queue.
fn key_to_watch<'a>(entry: &'a Entry, current: Option<&Arc<Watch>>) -> Option<&'a Vec<u8>> {
    let key = &entry.waiting.predecessor.as_ref()?.key;
    let is_alone = current.is_none_or(|watch| locked(&watch.state).serves_only(entry.create_revision));
    if !is_alone {
        // A range has one watch, which must serve the other waiters too.
        return None;
    }
    let is_open = current.is_some_and(|watch| watch.only_key.as_ref() == Some(key));
    let is_worth_opening = entry.waiting.known_holder.ahead.is_some_and(|ahead| ahead >= MIN_AHEAD_TO_WATCH_KEY);
    if is_open || is_worth_opening { Some(key) } else { None }
}

/// Connects a watch to the stream. When the stream drops it, the watch ends.
struct Feed {
    watch: Arc<Watch>,
    map: WatchMap,
    range: Vec<u8>,
    events: Events,
}

impl Sink for Feed {
    fn request(&self) -> (Vec<u8>, WatchOptions) {
        let filters = match self.events {
            Events::Deletions => vec![WatchFilterType::NoPut],
            Events::Changes => vec![],
        };
        let options = WatchOptions::new().with_filters(filters);
        match &self.watch.only_key {
            Some(key) => (key.clone(), options),
            None => (self.range.clone(), options.with_prefix()),
        }
    }

    fn deliver(&self, response: &WatchResponse) -> bool {
        self.watch.deliver(response)
    }

    fn close_if_idle(&self) -> bool {
        self.watch.close_if_idle()
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        let mut watches = locked(&self.map);
        if watches.get(&self.range).is_some_and(|watch| Arc::ptr_eq(watch, &self.watch)) {
            watches.remove(&self.range);
        }
        self.watch.advance(Phase::Failed(watch_ended("its stream was closed")));
    }
}
