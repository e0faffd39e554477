//! [`Watches`]: one long-lived watch for each name that this process waits for.

mod change_log;
mod name_watch;
mod stream;
mod subscription;
mod task;
mod watched;

use std::fmt;
use std::sync::{Arc, Mutex};

use lock_core::kit::locked;
use lock_core::{HeldBy, Result, Share};

use self::change_log::{Change, ChangeLog};
use self::name_watch::{NameWatch, NextHead, PendingDeletion};
use self::stream::SharedStream;
use self::subscription::Subscription;
use self::task::WatchTask;
use self::watched::{WatchMap, Watched};
use crate::key_layout::limit_of_folder;
use crate::members::Members;
use crate::queue_entry::{MAX_SHORT_QUEUE, QueueEntry};

/// One long-lived watch for each name that this process waits for.
///
/// Etcd serves a watch that starts at a revision in the past on a tick of 100 ms, which would limit
/// each waiter to ten hand-overs a second. So a watch starts from now and stays for all waiters,
/// and a waiter reads its predecessor once more unless the watch covers everything since its own
/// reading.
///
/// If the holder is of this process too, the transaction of its release reads the new head of the
/// queue, and its reply wakes the waiter: a hand-over within one process is one step.
///
/// The watches run in the background, since the runtime of the first waiter may stand still.
pub(crate) struct Watches {
    members: Arc<Members>,
    stream: SharedStream,
    /// Lock order: this map first, then the state of a watch.
    by_range: Arc<Mutex<WatchMap<NameWatch>>>,
    /// For sharers and observers.
    changes: Arc<Mutex<WatchMap<ChangeLog>>>,
}

impl Watches {
    pub(crate) fn new(members: Arc<Members>) -> Watches {
        Watches {
            stream: SharedStream::new(members.clone()),
            members,
            by_range: Arc::default(),
            changes: Arc::default(),
        }
    }

    /// Completes when the predecessor of this entry, which stood at revision `seen`, may have gone.
    /// Gives the new head of the queue, if it is known.
    pub(crate) async fn wait_for_deletion(&self, entry: &QueueEntry, seen: i64) -> Result<Option<NextHead>> {
        let Some((key, create_revision)) = &entry.predecessor else { return Ok(None) };
        loop {
            let watch = self.find_or_open(&self.by_range, &entry.range)?;
            watch.add_entry(entry);
            let subscription = Subscription::new(watch, key, *create_revision);
            match subscription.wait(&self.members, seen).await {
                Some(result) => return result,
                // The watch had just been closed because nothing subscribed to it.
                None => continue,
            }
        }
    }

    /// Completes when a sharer, which was not admitted at revision `seen`, may be admitted.
    pub(crate) async fn wait_for_changes(&self, entry: &QueueEntry, seen: i64) -> Result<()> {
        let is_reader = entry.folder == Share::Read;
        // Nobody gets in because a key was created, and no reader because another has left.
        let is_in_the_way = |change: &Change| match change.is_creation {
            true => false,
            false => !is_reader || limit_of_folder(&entry.range, &change.key).is_none(),
        };
        let count = entry.awaited_changes.max(1) as usize;
        while !self.find_or_open(&self.changes, &entry.range)?.wait(seen, count, is_in_the_way).await? {}
        Ok(())
    }

    /// Completes when any key of this range may have changed after revision `seen`.
    pub(crate) async fn wait_for_any_change(&self, range: &[u8], seen: i64) -> Result<()> {
        while !self.find_or_open(&self.changes, range)?.wait(seen, 1, |_| true).await? {}
        Ok(())
    }

    /// True if this process has waited in this range lately.
    pub(crate) fn is_watched(&self, range: &[u8]) -> bool {
        self.find(range).is_some()
    }

    /// The last entry of this process with the holder that it knows, if the queue of this process
    /// is long.
    pub(crate) fn last_of_long_queue(&self, range: &[u8]) -> Option<(Vec<u8>, i64, HeldBy)> {
        let watch = self.find(range)?;
        let state = locked(&watch.state);
        let last = state.queue.last_key_value().filter(|_| state.queue.len() > MAX_SHORT_QUEUE as usize);
        let (create_revision, key) = last?;
        Some((key.clone(), *create_revision, state.known_holder.clone()))
    }

    /// The next older entry of this process.
    pub(crate) fn predecessor_of(&self, entry: &QueueEntry) -> Option<(Vec<u8>, i64)> {
        let watch = self.find(&entry.range)?;
        let state = locked(&watch.state);
        let older = state.queue.range(..entry.create_revision).next_back();
        older.map(|(create_revision, key)| (key.clone(), *create_revision))
    }

    /// Removes an entry that is being withdrawn, or no longer exists.
    pub(crate) fn remove_entry(&self, entry: &QueueEntry) {
        if let Some(watch) = self.find(&entry.range) {
            locked(&watch.state).queue.remove(&entry.create_revision);
        }
    }

    /// Notes that this process is deleting `key`; `None` if it has not waited in this range lately.
    pub(crate) fn start_deletion(&self, range: &[u8], key: &[u8]) -> Option<PendingDeletion> {
        Some(PendingDeletion::new(self.find(range)?, key))
    }

    fn find(&self, range: &[u8]) -> Option<Arc<NameWatch>> {
        locked(&self.by_range).get(range).filter(|watch| !watch.is_over()).cloned()
    }

    /// The watch of the keys in this range; it is opened if there is none.
    fn find_or_open<W: Watched>(&self, watches: &Arc<Mutex<WatchMap<W>>>, range: &[u8]) -> Result<Arc<W>> {
        let mut by_range = locked(watches);
        if let Some(watch) = by_range.get(range).filter(|watch| !watch.is_over()) {
            return Ok(watch.clone());
        }
        let background = lock_core::runtime::background()?;
        let (responses, watch) = (self.stream.subscribe(range, W::REPORTS_WRITES)?, Arc::new(W::new()));
        by_range.insert(range.to_vec(), watch.clone());
        let task = WatchTask { responses, by_range: watches.clone(), range: range.to_vec(), watch: watch.clone() };
        background.spawn(task.run());
        Ok(watch)
    }
}

impl fmt::Debug for Watches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watches").field("names", &locked(&self.by_range).len()).finish()
    }
}
