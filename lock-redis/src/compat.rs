//! Names from the first release, kept so that its programs still compile.

// Re-exported, because an alias would be ambiguous in a program that imports `leasehold::*` too.
#[doc(hidden)]
pub use lock_core::{Finding, Tls};

use crate::config::Topology;

#[doc(hidden)]
#[deprecated(note = "use `Topology`")]
pub type Place = Topology;
