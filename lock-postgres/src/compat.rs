//! Names from the first release, kept so that its programs still compile.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;

// Re-exported, because an alias would be ambiguous in a program that imports `leasehold::*` too.
#[doc(hidden)]
pub use lock_core::{Finding, Tls};
use lock_core::{LockStore, Result};

use crate::advisory::AdvisoryStore;
use crate::fence::FenceCondition;
use crate::store::PostgresStore;

#[doc(hidden)]
#[deprecated(note = "use `FenceCondition`")]
pub type FenceSql = FenceCondition;

type Diagnosis<'a> = Pin<Box<dyn Future<Output = Result<Vec<Finding>>> + Send + 'a>>;

#[doc(hidden)]
impl PostgresStore {
    #[deprecated(note = "use `fence_condition`")]
    pub fn fence_sql(&self) -> FenceCondition {
        self.fence_condition()
    }

    // Calls of `LockStore::diagnose` resolve to this method too, so it has the same signature and is not deprecated.
    pub fn diagnose(&self) -> Diagnosis<'_> {
        LockStore::diagnose(self)
    }
}

#[doc(hidden)]
impl AdvisoryStore {
    pub fn diagnose(&self) -> Diagnosis<'_> {
        LockStore::diagnose(self)
    }
}

// The first release had these as auto traits. The core already keeps using a store after one of its calls panicked.
impl UnwindSafe for PostgresStore {}
impl UnwindSafe for AdvisoryStore {}
impl RefUnwindSafe for AdvisoryStore {}
