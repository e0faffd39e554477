//! Opening the store, and administrative operations.

pub(crate) mod break_lock;
pub(crate) mod diagnose;
pub(crate) mod guarantees;
pub(crate) mod init;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod prune;
