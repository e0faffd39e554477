//! The operations for operators.

pub(crate) mod diagnose;
pub(crate) mod locks;
