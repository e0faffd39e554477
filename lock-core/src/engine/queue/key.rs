//! [`Key`]: the name of a queue, hashed once for all lookups of one acquire.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, Hash, Hasher, RandomState};

use crate::types::{LockName, Space};

pub(super) type KeyMap<V> = HashMap<Key, V, BuildHasherDefault<StoredHash>>;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Key {
    hash: u64,
    space: Space,
    name: LockName,
}

impl Key {
    /// All keys of one map need the same `state`. It is random because names may come from untrusted input.
    pub(super) fn new(state: &RandomState, space: Space, name: &LockName) -> Key {
        let mut hasher = state.build_hasher();
        hasher.write(name.as_str().as_bytes());
        Key { hash: hasher.finish(), space, name: name.clone() }
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.hash);
    }
}

/// Returns the hash that a [`Key`] already has.
#[derive(Default)]
pub(super) struct StoredHash(u64);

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
