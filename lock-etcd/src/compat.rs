//! Names from the first release, kept so that its programs still compile.

use std::panic::{RefUnwindSafe, UnwindSafe};

// Re-exported, because an alias would be ambiguous in a program that imports `leasehold::*` too.
#[doc(hidden)]
pub use lock_core::Tls;
use lock_core::{Holder, LockName, Result};

use crate::admin::conditions::FenceCondition;
use crate::store::EtcdStore;

#[doc(hidden)]
#[deprecated(note = "use `FenceCondition`")]
pub type Proof = FenceCondition;

#[doc(hidden)]
impl EtcdStore {
    #[deprecated(note = "use `fence_condition`")]
    pub async fn proof(&self, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
        self.fence_condition(name, holder).await
    }
}

// The first release had these as auto traits. The core already keeps using a store after one of its calls panicked.
impl UnwindSafe for EtcdStore {}
impl RefUnwindSafe for EtcdStore {}
