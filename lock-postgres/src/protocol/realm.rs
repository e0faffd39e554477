//! [`RealmCache`]: the most recently read realm.

use lock_core::{FencingToken, Realm};
use lock_sql::KnownRealm;

use crate::client::reply::Reply;
use crate::layout::realm::RealmId;

/// The most recently read realm. It combines the meta table's ID with the cluster's system identifier, so data copied
/// to another cluster automatically gets a new realm. It is read in the same statement as each token.
#[derive(Debug)]
pub(crate) struct RealmCache {
    known: KnownRealm,
    origin: u32,
}

impl RealmCache {
    pub(crate) fn new(realm: Realm, origin: u32) -> RealmCache {
        RealmCache { known: KnownRealm::new(realm), origin }
    }

    /// Returns the cached realm.
    pub(crate) fn current(&self) -> Realm {
        self.known.current()
    }

    /// The realm of a row that was just read from this system.
    pub(crate) fn update(&self, system: &str, id: &str) -> Realm {
        self.known.update(&RealmId::realm_text(id, system, self.origin))
    }

    /// The token of a row that was just read.
    pub(crate) fn token(&self, reply: &Reply, id: &str, number: u64) -> FencingToken {
        FencingToken::new(self.update(&reply.system, id), number)
    }
}
