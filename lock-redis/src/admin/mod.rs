//! Inspection, diagnosis, and breaking locks.

pub(crate) mod break_lock;
pub(crate) mod diagnose;
pub(crate) mod guarantees;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod observe;
pub(crate) mod opening;
mod sentinels;
mod without_scripts;
