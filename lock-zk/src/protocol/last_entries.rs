//! Lets a waiter queue behind another of its session without reading the queue.
//!
//! If a new entry's number directly follows the session's last one, no entry is between them. The earlier entry's
//! [`EntryEnd`] then wakes the new one, and tells it whether it now holds the lock.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use lock_core::HeldBy;
use lock_core::kit::locked;
use tokio::sync::SetOnce;

/// The session's last entry in each queue, while it exists.
#[derive(Default)]
pub(super) struct LastEntries(Mutex<HashMap<String, LastEntry>>);

/// An entry of this session, as its successor needs it.
#[derive(Clone, Debug)]
pub(super) struct LastEntry {
    pub(super) number: i64,
    /// The path of its node.
    pub(super) path: String,
    pub(super) end: Arc<EntryEnd>,
    /// The lock's holder, as last seen by this session.
    pub(super) holder: Option<Arc<HeldBy>>,
}

/// Signals the deletion of an entry to its successor.
#[derive(Debug, Default)]
pub(super) struct EntryEnd {
    /// The deletion of its node may have been sent.
    is_leaving: AtomicBool,
    /// Set when this process has deleted the node. `true` if it was the only holder, so that no entry remains ahead of
    /// the next one.
    was_sole_holder: SetOnce<bool>,
}

impl EntryEnd {
    /// Records that the deletion is about to be sent.
    pub(super) fn begin(&self) {
        self.is_leaving.store(true, Ordering::Release);
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }

    /// Waits until this process has deleted the node.
    pub(super) async fn wait(&self) {
        self.was_sole_holder.wait().await;
    }

    /// Returns `true` if the deleted entry was the only holder.
    pub(super) fn handed_over(&self) -> bool {
        self.was_sole_holder.get() == Some(&true)
    }
}

impl LastEntries {
    /// Returns `true` if an entry of this session is in the queue below this node.
    pub(super) fn contains(&self, dir: &str) -> bool {
        locked(&self.0).contains_key(dir)
    }

    /// Adds a new entry. Returns the one directly ahead of it, if that belongs to this session too.
    pub(super) fn add(&self, dir: &str, mut entry: LastEntry) -> Option<LastEntry> {
        let mut all = locked(&self.0);
        let number = entry.number;
        match all.get(dir) {
            // Replies may be processed out of order.
            Some(last) if last.number > number => return None,
            Some(last) => entry.holder = last.holder.clone(),
            None => {}
        }
        all.insert(dir.to_owned(), entry).filter(|last| last.number + 1 == number)
    }

    /// Records the lock's holder.
    pub(super) fn set_holder(&self, dir: &str, holder: HeldBy) {
        if let Some(last) = locked(&self.0).get_mut(dir) {
            last.holder = Some(Arc::new(holder));
        }
    }

    /// Records that the entry with this end is deleted, and whether it was the only holder.
    pub(super) fn end(&self, dir: &str, end: &Arc<EntryEnd>, was_sole_holder: bool) {
        self.forget(dir, end);
        // It may have ended before.
        let _ = end.was_sole_holder.set(was_sole_holder);
    }

    /// Removes the entry with this end, without telling its successor that the node is gone.
    pub(super) fn forget(&self, dir: &str, end: &Arc<EntryEnd>) {
        let mut all = locked(&self.0);
        if all.get(dir).is_some_and(|last| Arc::ptr_eq(&last.end, end)) {
            all.remove(dir);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: i64) -> LastEntry {
        LastEntry { number, path: number.to_string(), end: Arc::default(), holder: None }
    }

    #[test]
    fn entry_follows_only_its_direct_predecessor() {
        let all = LastEntries::default();
        assert!(all.add("/a", entry(7)).is_none());
        assert_eq!(all.add("/a", entry(8)).unwrap().path, "7");
        assert!(all.add("/a", entry(10)).is_none(), "followed across a gap in the numbers");
        assert!(all.add("/a", entry(9)).is_none(), "followed despite a late reply");
        assert_eq!(all.add("/a", entry(11)).unwrap().path, "10");
        assert!(all.add("/b", entry(12)).is_none());
    }

    #[test]
    fn ended_entry_is_not_followed() {
        let all = LastEntries::default();
        let first = entry(1);
        let second = entry(2);
        all.add("/a", first.clone());
        all.add("/a", second.clone());
        all.end("/a", &first.end, true);
        assert!(first.end.handed_over() && all.contains("/a"));
        all.end("/a", &second.end, false);
        assert!(!second.end.handed_over());
        assert!(!all.contains("/a") && all.add("/a", entry(3)).is_none());
    }
}
