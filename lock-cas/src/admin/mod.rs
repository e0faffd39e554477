//! Operations for operators, and the store's guarantees.

pub(crate) mod break_lock;
pub(crate) mod conditional_writes;
pub(crate) mod diagnose;
pub(crate) mod guarantees;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod new_realm;
pub(crate) mod prune;
pub(crate) mod pruner;
mod race;
