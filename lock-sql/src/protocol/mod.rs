//! The traits of a database, and the lock operations that are built on them.

pub(crate) mod acquire;
pub(crate) mod claim;
pub(crate) mod crowding;
pub(crate) mod dialect;
pub(crate) mod lease;
pub(crate) mod position;
pub(crate) mod queue;
pub(crate) mod queue_access;
pub(crate) mod runs;
pub(crate) mod tables;
pub(crate) mod wait;
