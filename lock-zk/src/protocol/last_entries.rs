//! Lets a waiter queue behind another of its session without reading the queue.
//!
//! If a new entry has the number after the session's last one, nobody is between them. The earlier entry's
//! [`EntryEnd`] then tells it when to go on, and whether the lock is now its own.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use lock_core::HeldBy;
use lock_core::kit::locked;
use tokio::sync::SetOnce;

/// The session's last entry in each queue, while it exists.
#[derive(Default)]
pub(super) struct LastEntries(Mutex<HashMap<String, LastEntry>>);

/// An entry of this session, for the one that comes after it.
#[derive(Clone, Debug)]
pub(super) struct LastEntry {
    pub(super) number: i64,
    /// The path of its node.
    pub(super) path: String,
    pub(super) end: Arc<EntryEnd>,
    /// Who has the lock, as far as this session knows.
    pub(super) holder: Option<Arc<HeldBy>>,
}

/// The end of an entry, for the one after it.
#[derive(Debug, Default)]
pub(super) struct EntryEnd {
    /// The deletion of its node may have been sent.
    is_leaving: AtomicBool,
    /// Set when this process has deleted the node: whether that was the only holder, so that nobody is
    /// left before the next entry.
    was_sole_holder: SetOnce<bool>,
}

impl EntryEnd {
    /// Notes that the deletion is sent from now on.
    pub(super) fn begin(&self) {
        self.is_leaving.store(true, Ordering::Release);
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }

    /// Waits for the end.
    pub(super) async fn wait(&self) {
        self.was_sole_holder.wait().await;
    }

    /// Returns `true` if it was the end of the only holder.
    pub(super) fn passed_on(&self) -> bool {
        self.was_sole_holder.get() == Some(&true)
    }
}

impl LastEntries {
    /// Returns `true` if an entry of this session is in the queue below this node.
    pub(super) fn contains(&self, folder: &str) -> bool {
        locked(&self.0).contains_key(folder)
    }

    /// Adds a new entry. Returns the one directly ahead of it, if that belongs to this session too.
    pub(super) fn add(&self, folder: &str, mut entry: LastEntry) -> Option<LastEntry> {
        let (mut all, number) = (locked(&self.0), entry.number);
        match all.get(folder) {
            // Replies may be processed out of order.
            Some(last) if last.number > number => return None,
            Some(last) => entry.holder = last.holder.clone(),
            None => {}
        }
        all.insert(folder.to_owned(), entry).filter(|last| last.number + 1 == number)
    }

    /// Records who has the lock.
    pub(super) fn set_holder(&self, folder: &str, holder: HeldBy) {
        if let Some(last) = locked(&self.0).get_mut(folder) {
            last.holder = Some(Arc::new(holder));
        }
    }

    /// Records that the entry with this end is deleted, and whether it was the only holder.
    pub(super) fn end(&self, folder: &str, end: &Arc<EntryEnd>, was_sole_holder: bool) {
        let mut all = locked(&self.0);
        if all.get(folder).is_some_and(|last| Arc::ptr_eq(&last.end, end)) {
            all.remove(folder);
        }
        drop(all);
        // It may have ended before.
        let _ = end.was_sole_holder.set(was_sole_holder);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: i64) -> LastEntry {
        LastEntry { number, path: number.to_string(), end: Arc::default(), holder: None }
    }

    #[test]
    fn an_entry_follows_the_one_before_it_and_no_other() {
        let all = LastEntries::default();
        assert!(all.add("/a", entry(7)).is_none());
        assert_eq!(all.add("/a", entry(8)).unwrap().path, "7");
        assert!(all.add("/a", entry(10)).is_none(), "somebody came between");
        assert!(all.add("/a", entry(9)).is_none(), "its answer was late");
        assert_eq!(all.add("/a", entry(11)).unwrap().path, "10");
        assert!(all.add("/b", entry(12)).is_none());
    }

    #[test]
    fn nobody_follows_an_entry_that_has_ended() {
        let all = LastEntries::default();
        let (first, second) = (entry(1), entry(2));
        all.add("/a", first.clone());
        all.add("/a", second.clone());
        all.end("/a", &first.end, true);
        assert!(first.end.passed_on() && all.contains("/a"));
        all.end("/a", &second.end, false);
        assert!(!second.end.passed_on());
        assert!(!all.contains("/a") && all.add("/a", entry(3)).is_none());
    }
}
