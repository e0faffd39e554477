//! Operations for operators, and the probes of a datacenter.

pub(crate) mod break_lock;
pub(crate) mod diagnose;
pub(crate) mod guarantees;
pub(crate) mod init;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod prune;
pub(crate) mod waiters;
