//! Names from the first release, kept so that its programs still compile.

use std::pin::Pin;

// Re-exported, because an alias would be ambiguous in a program that imports `leasehold::*` too.
#[doc(hidden)]
pub use lock_core::{Finding, Tls};
use lock_core::{LockStore, Result};

use crate::store::RedisStore;
use crate::topology::Topology;

#[doc(hidden)]
#[deprecated(note = "use `Topology`")]
pub type Place = Topology;

#[doc(hidden)]
impl RedisStore {
    // Calls of `LockStore::diagnose` resolve to this method too, so it has the same signature and is not deprecated.
    pub fn diagnose(&self) -> Pin<Box<dyn Future<Output = Result<Vec<Finding>>> + Send + '_>> {
        LockStore::diagnose(self)
    }
}
