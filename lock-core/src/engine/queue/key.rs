//! [`KeyMap`]: a map by name, which hashes at most once for all lookups of one acquire.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, Hash, Hasher, RandomState};

use crate::types::{LockName, Space};

/// An empty table with room for more names than this is freed.
const MAX_IDLE_CAPACITY: usize = 1024;

/// Keeps one entry outside its table, so that a lone acquire needs no hash. An entry never moves between the two.
pub(super) struct KeyMap<V> {
    inline: Option<(Key, V)>,
    others: HashMap<Key, V, BuildHasherDefault<StoredHash>>,
    /// Random, because names may come from untrusted input.
    hash_state: RandomState,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Key {
    hash: u64,
    space: Space,
    name: LockName,
}

impl Key {
    fn has_name_of(&self, other: &Key) -> bool {
        self.space == other.space && self.name == other.name
    }
}

impl<V> KeyMap<V> {
    pub(super) fn new() -> KeyMap<V> {
        KeyMap { inline: None, others: HashMap::default(), hash_state: RandomState::new() }
    }

    /// The key of the entry that this name has, or gets next. It is valid until that entry is removed.
    pub(super) fn key(&self, space: Space, name: &LockName) -> Key {
        let mut key = Key { hash: 0, space, name: name.clone() };
        if self.inline.is_some() || !self.others.is_empty() {
            let mut hasher = self.hash_state.build_hasher();
            hasher.write(name.as_str().as_bytes());
            key.hash = hasher.finish();
        }
        key
    }

    pub(super) fn find(&mut self, space: Space, name: &LockName) -> Option<&mut V> {
        let key = self.key(space, name);
        self.get_mut(&key)
    }

    pub(super) fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        match &mut self.inline {
            Some((inline, value)) if inline.has_name_of(key) => Some(value),
            _ => self.others.get_mut(key),
        }
    }

    /// Adds a name that the map does not have. The map must not have changed since it made the key.
    pub(super) fn insert(&mut self, key: Key, value: V) {
        if self.inline.is_none() && self.others.is_empty() {
            self.inline = Some((key, value));
        } else {
            self.others.insert(key, value);
        }
    }

    pub(super) fn remove(&mut self, key: &Key) {
        if self.inline.as_ref().is_some_and(|(inline, _)| inline.has_name_of(key)) {
            self.inline = None;
            return;
        }
        self.others.remove(key);
        if self.others.is_empty() && self.others.capacity() > MAX_IDLE_CAPACITY {
            self.others.shrink_to_fit();
        }
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.hash);
    }
}

/// Returns the hash that a [`Key`] already has.
#[derive(Default)]
struct StoredHash(u64);

impl Hasher for StoredHash {
    fn write(&mut self, _: &[u8]) {
        unreachable!("BUG: a key writes only its hash");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
