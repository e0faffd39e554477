//! Administrative operations.

pub(crate) mod diagnose;
pub(crate) mod locks;
