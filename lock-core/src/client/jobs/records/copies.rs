//! [`Copies`]: the part of a stored text that keeps a deletion deleted during a move.
//!
//! A record that one store lacks has either not been copied yet, or been deleted. To tell these apart, every text
//! that a move writes counts how often each record and mark has been added or removed. An odd count means that the item
//! is present, and the greater count of the two stores wins.
//!
//! A process on one store leaves the counts as they are. If an item's presence contradicts its count, that process has
//! added or removed it, which counts as one more change.

use serde::{Deserialize, Serialize};

use crate::types::Holder;

/// The number of deletions that are remembered after both stores have applied them. They stop a process that read one
/// store before a deletion, and the other after it.
const DELETIONS_KEPT: usize = 32;

/// Identifies a record, a definition or a mark among those of one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ItemId(u64);

impl ItemId {
    pub(super) fn new(holder: Holder, time_ms: u64, description: &str) -> ItemId {
        // A holder is usually random. The checksum separates the items of one that is reused.
        let checksum = crc32fast::hash(format!("{holder} {time_ms} {description}").as_bytes());
        ItemId(((holder.as_u128() as u64) << 32) | u64::from(checksum))
    }
}

/// What a move has written to this text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Copies {
    /// The time of writing, raised if necessary so that no text is written twice.
    pub(super) written_ms: u64,
    /// How often each item was added or removed. The item that changed last is at the end.
    pub(super) changes: Vec<(ItemId, u32)>,
}

impl Copies {
    pub(super) fn count(&self, item: ItemId) -> u32 {
        match self.changes.iter().find(|(known, _)| *known == item) {
            Some((_, count)) => *count,
            None => 0,
        }
    }

    pub(super) fn is_present(&self, item: ItemId) -> bool {
        self.count(item) % 2 == 1
    }

    pub(super) fn remove(&mut self, item: ItemId) {
        self.changes.retain(|(known, _)| *known != item);
    }

    /// Sets the count of an item, unless that would lower it.
    pub(super) fn raise(&mut self, item: ItemId, count: u32) {
        if count > self.count(item) {
            self.remove(item);
            self.changes.push((item, count));
        }
    }

    /// Counts a change for each known item that has come or gone.
    pub(super) fn count_changes(&mut self, present: &[ItemId]) {
        for (item, count) in self.changes.clone() {
            if self.is_present(item) != present.contains(&item) {
                self.raise(item, count.saturating_add(1));
            }
        }
    }

    /// Counts the addition of each item that has no count yet.
    pub(super) fn count_new(&mut self, present: &[ItemId]) {
        for item in present {
            self.raise(*item, 1);
        }
    }

    pub(super) fn has_same_counts(&self, other: &Copies) -> bool {
        // Each item occurs once, in any order.
        self.changes.len() == other.changes.len() && self.changes.iter().all(|change| other.changes.contains(change))
    }

    /// Forgets the oldest deletions, except those of items that are still `stored`.
    pub(super) fn trim(&mut self, stored: &[ItemId]) {
        let mut deleted: Vec<_> = self.changes.iter().map(|(item, _)| *item).collect();
        deleted.retain(|item| !self.is_present(*item) && !stored.contains(item));
        let excess = deleted.len().saturating_sub(DELETIONS_KEPT);
        let forgotten = &deleted[..excess];
        self.changes.retain(|(item, _)| !forgotten.contains(item));
    }
}
