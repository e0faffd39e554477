//! Judging the server, the collection and the replica set's health.

pub(crate) mod collection;
pub(crate) mod diagnose;
pub(crate) mod guarantees;
