//! [`KnownRealm`]: the realm that was read last.

use std::sync::Mutex;

use lock_core::Realm;
use lock_core::kit::locked;

/// The realm that was read last. Every statement that returns a token also reads or checks the realm.
#[derive(Debug)]
pub struct KnownRealm(Mutex<Realm>);

impl KnownRealm {
    /// Starts with the realm that was read when connecting.
    pub fn new(realm: Realm) -> KnownRealm {
        KnownRealm(Mutex::new(realm))
    }

    /// Returns the realm.
    pub fn current(&self) -> Realm {
        locked(&self.0).clone()
    }

    /// Records and returns the realm that was just read.
    pub fn update(&self, text: &str) -> Realm {
        let mut known = locked(&self.0);
        if known.as_str() != text {
            *known = Realm::new(text);
        }
        known.clone()
    }
}
