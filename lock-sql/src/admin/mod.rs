//! Administrative operations.

pub(crate) mod diagnose;
pub(crate) mod locks;
pub(crate) mod probe;
