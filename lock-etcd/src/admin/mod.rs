//! Administrative operations.

pub(crate) mod break_lock;
pub(crate) mod conditions;
pub(crate) mod diagnose;
pub(crate) mod guarantees;
pub(crate) mod inspect;
pub(crate) mod list;
