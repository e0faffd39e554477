//! The name of a semaphore's gate, which lets one caller at a time collect several permits.
//!
//! A gate is an ordinary semaphore with one permit, so every version of this library must derive the same name.

use crate::types::{LockName, Result};

const SUFFIX: &str = ".leasehold-gate";

/// The name begins like the semaphore's, so that privileges for a prefix cover both.
pub(super) fn gate_of(semaphore: &LockName) -> Result<LockName> {
    let name = semaphore.as_str();
    if name.len() + SUFFIX.len() <= LockName::MAX_BYTES {
        return LockName::new(format!("{name}{SUFFIX}"));
    }
    let start: String = name.chars().take(100).collect();
    LockName::new(format!("{start}.{:08x}{SUFFIX}", crc32fast::hash(name.as_bytes())))
}

/// True if a semaphore of this name is a gate, which listings leave out.
pub(super) fn is_gate(name: &LockName) -> bool {
    name.as_str().ends_with(SUFFIX)
}
