//! [`SmallMap`]: a map that usually has at most one entry.

use std::collections::BTreeMap;
use std::ops::Range;

/// Keeps one entry outside its tree, because every acquire adds and removes an entry, and most do so alone.
pub(super) struct SmallMap<K, V> {
    inline: Option<(K, V)>,
    others: BTreeMap<K, V>,
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> SmallMap<K, V> {
        SmallMap { inline: None, others: BTreeMap::new() }
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    /// Adds a key that the map does not have.
    pub(super) fn add(&mut self, key: K, value: V) {
        debug_assert!(!self.is_inline(&key) && !self.others.contains_key(&key), "a key is added twice");
        if self.inline.is_none() {
            self.inline = Some((key, value));
        } else {
            self.others.insert(key, value);
        }
    }

    fn is_inline(&self, key: &K) -> bool {
        self.inline.as_ref().is_some_and(|(inline_key, _)| inline_key == key)
    }

    pub(super) fn remove(&mut self, key: &K) {
        if self.is_inline(key) {
            self.inline = None;
        } else {
            self.others.remove(key);
        }
    }

    /// The values of these keys, in no particular order.
    pub(super) fn values_in(&self, keys: Range<K>) -> impl Iterator<Item = &V> {
        let inline = match &self.inline {
            Some((key, value)) if keys.contains(key) => Some(value),
            _ => None,
        };
        self.others.range(keys).map(|(_, value)| value).chain(inline)
    }
}
