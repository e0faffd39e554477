//! Names from the first release, kept so that its programs still compile.

// Re-exported, because an alias would be ambiguous in a program that imports `leasehold::*` too.
#[doc(hidden)]
pub use lock_core::Tls;

use crate::fence::FenceCondition;

#[doc(hidden)]
#[deprecated(note = "use `FenceCondition`")]
pub type Proof = FenceCondition;
