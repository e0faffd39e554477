//! [`Evictions`]: an evicted acquire leaves nothing in the store when it returns.

use std::collections::BTreeMap;

use lock_core::{HeldBy, Holder, LockName, Space};

use crate::failure::assert_progress;

/// The evictions by name, and by the name of the waiter's process.
#[derive(Default)]
pub(crate) struct Evictions(BTreeMap<(Space, LockName, String), Evicted>);

#[derive(Default)]
struct Evicted {
    /// Each evicted holder, with the value of `returned` at its last eviction.
    holders: BTreeMap<Holder, usize>,
    /// The number of their acquires that were evicted.
    acquires: usize,
    /// The number of their acquires that have returned.
    returned: usize,
}

impl Evictions {
    /// Notes that an operator is about to evict this waiter.
    pub(crate) fn begin(&mut self, name: &LockName, waiter: &HeldBy) {
        let process = waiter.info.clone().unwrap_or_default().text;
        let evicted = self.0.entry((waiter.share.space(), name.clone(), process)).or_default();
        let returned_before = evicted.holders.insert(waiter.holder.unwrap(), evicted.returned);
        // A caller-supplied holder can wait again once its acquire has returned.
        if returned_before != Some(evicted.returned) {
            evicted.acquires += 1;
        }
    }

    /// Checks the store's `entries` when an evicted acquire of a healthy process has returned.
    ///
    /// A caller does not know the holder of a failed acquire, so the entries are counted.
    pub(crate) fn check_return(&mut self, space: Space, name: &LockName, process: String, entries: &[HeldBy]) {
        let evicted = self.0.get_mut(&(space, name.clone(), process)).expect("a waiter was evicted by nobody");
        evicted.returned += 1;
        let left = entries.iter().filter(|by| by.holder.is_some_and(|holder| evicted.holders.contains_key(&holder)));
        assert_progress!(
            left.count() + evicted.returned <= evicted.acquires,
            "an evicted acquire of {name} has returned, but its entry still blocks others"
        );
    }
}
