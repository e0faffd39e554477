//! [`RealmCache`]: the realm of the data, as it was read last.

use std::sync::Mutex;

use lock_core::kit::locked;
use lock_core::{FencingToken, Realm};

use crate::pool::Reply;
use crate::realm_id::RealmId;

/// The realm of the data, as it was read last: the identity in the table together with the
/// identifier of the database system, so that data which is copied into another system becomes
/// another realm by itself. It is read in the same statement as each token.
#[derive(Debug)]
pub(crate) struct RealmCache {
    known: Mutex<Realm>,
    origin: u32,
}

impl RealmCache {
    pub(crate) fn new(realm: Realm, origin: u32) -> RealmCache {
        RealmCache { known: Mutex::new(realm), origin }
    }

    /// The realm as it was read last.
    pub(crate) fn current(&self) -> Realm {
        locked(&self.known).clone()
    }

    /// The realm of a row that was just read from this system.
    pub(crate) fn update(&self, system: &str, id: &str) -> Realm {
        let text = RealmId::realm_text(id, system, self.origin);
        let mut known = locked(&self.known);
        if known.as_str() != text {
            *known = Realm::new(text);
        }
        known.clone()
    }

    /// The token of a row that was just read.
    pub(crate) fn token(&self, reply: &Reply, id: &str, number: u64) -> FencingToken {
        FencingToken::new(self.update(&reply.system, id), number)
    }
}
