//! Names from the first release, kept so that its programs still compile.

use std::panic::{RefUnwindSafe, UnwindSafe};

// Re-exported, because an alias would be ambiguous in a program that imports `leasehold::*` too.
#[doc(hidden)]
pub use lock_core::Tls;

use crate::admin::inspect::FenceCondition;
use crate::store::ZkStore;

#[doc(hidden)]
#[deprecated(note = "use `FenceCondition`")]
pub type Proof = FenceCondition;

// A release had these as auto traits. The core already keeps using a store after one of its calls panicked.
impl UnwindSafe for ZkStore {}
impl RefUnwindSafe for ZkStore {}
