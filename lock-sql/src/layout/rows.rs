//! The rows of a lock: their table, their names, and when unused ones are deleted.
//!
//! Tokens come from the committed row, never from a sequence, whose values can be used out of order or repeat after a
//! crash. Pruning raises the floor in the transaction that deletes rows, and new rows start above it.
//!
//! Now and then, at random, a new name prunes the next rows in name order. Chance works for short-lived processes where
//! a counter would not, and an index by age would be written by every renewal.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Claim, LockName, Share, Space, random};

/// The table that stores a lease. A conversion moves the lease to the other table atomically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// The name's row, for an exclusive holder.
    Name,
    /// One row per shared holder.
    Share,
}

impl Home {
    /// The tables to search for this claim's lease, in order. Nearly every lease is in the first. After a
    /// conversion whose response was lost it is in the second, and if it moves during the search it may be in
    /// the first again.
    pub fn of(claim: &Claim) -> &'static [Home] {
        let share = claim.share();
        match share.space() {
            Space::Permits => &[Home::Share],
            Space::Locks if !claim.may_be_shared() => &[Home::Name],
            Space::Locks if share.is_exclusive() => &[Home::Name, Home::Share, Home::Name],
            Space::Locks => &[Home::Share, Home::Name, Home::Share],
        }
    }

    /// The tables in which to look for the lease of a holder that was seen with this share. A
    /// conversion may have moved it since.
    pub fn of_seen(share: Share) -> &'static [Home] {
        match share.space() {
            Space::Permits => &[Home::Share],
            Space::Locks if share.is_exclusive() => &[Home::Name, Home::Share],
            Space::Locks => &[Home::Share, Home::Name],
        }
    }
}

/// The first character of a semaphore's row name. No lock name can contain it.
const SEMAPHORE_MARK: char = '\u{1}';

/// The row name of a lock or semaphore.
pub(crate) fn row_name(name: &LockName, space: Space) -> String {
    match space {
        Space::Locks => name.to_string(),
        Space::Permits => format!("{SEMAPHORE_MARK}{name}"),
    }
}

/// The row name of this claim's lock or semaphore.
pub fn row_name_of(claim: &Claim) -> String {
    row_name(claim.name(), claim.share().space())
}

/// A string that sorts bytewise just before the row names of a space.
pub(crate) fn before_first(space: Space) -> String {
    match space {
        // The highest character that sorts before every valid lock name.
        Space::Locks => "\u{1f}".to_owned(),
        Space::Permits => SEMAPHORE_MARK.to_string(),
    }
}

/// The name of the lock or semaphore with this row name; `None` if it is invalid.
pub fn name_of_row(row_name: &str) -> Option<LockName> {
    LockName::new(row_name.strip_prefix(SEMAPHORE_MARK).unwrap_or(row_name)).ok()
}

/// Triggers the deletion of unused names' rows, and logs its failures.
///
/// Each new name has a chance of triggering a small step. The table therefore stays bounded even if every
/// process takes only one lock, and no caller waits for a long deletion.
#[derive(Debug)]
pub(crate) struct PruneTrigger {
    store: &'static str,
    /// The last step failed, and the warning was logged.
    is_failing: AtomicBool,
}

/// Number of new names per step, on average.
const NEW_NAMES_PER_STEP: u128 = 100;

impl PruneTrigger {
    /// The trigger of this store.
    pub(crate) fn new(store: &'static str) -> PruneTrigger {
        PruneTrigger { store, is_failing: AtomicBool::new(false) }
    }

    /// Decides at random whether to prune, after `added` names got their first row.
    pub(crate) fn is_due(&self, added: usize) -> bool {
        (0..added).any(|_| random::bits128().is_multiple_of(NEW_NAMES_PER_STEP))
    }

    /// Logs the failure of a step: as a warning if the one before succeeded.
    pub(crate) fn log<T>(&self, outcome: Result<T, impl fmt::Display>) {
        let store = self.store;
        match outcome {
            Ok(_) => self.is_failing.store(false, Ordering::Relaxed),
            Err(error) if !self.is_failing.swap(true, Ordering::Relaxed) => {
                tracing::warn!(target: "leasehold", store, %error,
                    "pruning old rows failed and will be retried as new names are used; the table grows until it \
                     succeeds");
            }
            Err(error) => tracing::debug!(target: "leasehold", store, %error, "pruning old rows failed again"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_names_keep_the_spaces_apart_and_the_order_of_names() {
        let (a, b) = (LockName::new(" a").unwrap(), LockName::new("b").unwrap());
        for space in [Space::Locks, Space::Permits] {
            assert!(before_first(space) < row_name(&a, space) && row_name(&a, space) < row_name(&b, space));
            assert_eq!(name_of_row(&row_name(&a, space)), Some(a.clone()));
        }
        assert!(row_name(&b, Space::Permits) < before_first(Space::Locks));
    }
}
