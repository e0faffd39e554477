//! Names from the first release, kept so that its programs still compile.

// Re-exported, because an alias would be ambiguous in a program that imports `leasehold::*` too.
#[doc(hidden)]
pub use lock_core::Tls;
use lock_core::{Holder, LockName, Result};

use crate::fence_condition::FenceCondition;
use crate::store::ZkStore;

#[doc(hidden)]
#[deprecated(note = "use `FenceCondition`")]
pub type Proof = FenceCondition;

#[doc(hidden)]
impl ZkStore {
    #[deprecated(note = "use `fence_condition`")]
    pub async fn proof(&self, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
        self.fence_condition(name, holder).await
    }
}
