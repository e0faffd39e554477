//! [`View`]: a queue as one transaction read it.

use etcd_client::GetResponse;

use crate::layout::keys::LockKey;
use crate::protocol::claim::Entry;

/// The maximum number of keys that are read to count those ahead of a waiter.
pub(super) const MAX_COUNTED_AHEAD: i64 = 100;

/// A queue as one transaction read it, seen from one claim.
#[derive(Debug, Default)]
pub(super) struct View {
    pub(super) revision: i64,
    /// The key at the claim's path. An operator may have taken it away from the claim.
    pub(super) own: Option<LockKey>,
    /// The key with the lowest create revision.
    pub(super) head: Option<LockKey>,
    /// The next older key than the claim's own.
    pub(super) predecessor: Option<LockKey>,
    /// The number of keys ahead, if it is known.
    pub(super) ahead: Option<u32>,
    /// Whether a sharer is admitted. Any other claim is admitted if its key is the head.
    pub(super) is_admitted: Option<bool>,
    /// An admitted permit is the last one that fits.
    pub(super) is_last_permit: bool,
    /// The number of changes that must happen before a sharer can be admitted.
    pub(super) awaited_changes: u32,
    /// The waiter that blocks a sharer which the holders alone would admit.
    pub(super) blocking_waiter: Option<LockKey>,
    /// A permit behind the head has a smaller limit than the head and the claim, so it may be such a waiter.
    pub(super) has_smaller_limit: bool,
}

impl View {
    pub(super) fn new(revision: i64, own: Option<LockKey>) -> View {
        View { revision, own, ..View::default() }
    }

    /// The view of a key that was found admitted at this revision.
    pub(super) fn of_head(revision: i64, own: LockKey) -> View {
        View { head: Some(own.clone()), ..View::new(revision, Some(own)) }
    }

    /// The claim's key, if it still owns it.
    pub(super) fn owned(&self, entry: &Entry) -> Option<&LockKey> {
        self.own.as_ref().filter(|own| entry.owns(own))
    }

    /// True if a sharer has no key, but one would have been admitted.
    pub(super) fn has_room_for(&self, entry: &Entry) -> bool {
        self.owned(entry).is_none() && self.is_admitted == Some(true)
    }

    /// The claim's key, if it has the lock or its share of it.
    pub(super) fn admitted(&self, entry: &Entry) -> Option<&LockKey> {
        let is_head = self.head.as_ref().is_some_and(|head| head.key == entry.key);
        let is_admitted = self.is_admitted.unwrap_or(is_head);
        if is_admitted { self.owned(entry) } else { None }
    }
}

/// The number of keys in a read; `None` if it was cut off at its limit.
pub(super) fn count(keys: &GetResponse) -> Option<u32> {
    if keys.more() { None } else { u32::try_from(keys.kvs().len()).ok() }
}
