//! Tests on real servers, in addition to the conformance suite.

#![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

mod advisory;
mod blocking;
mod closing;
mod clusters;
mod connections;
mod diagnosis;
mod emptied;
mod failover;
mod fence_procedure;
mod fixture;
mod former_holders;
mod gate;
mod grants;
mod holders;
mod incompatible;
mod interleavings;
mod like_the_client;
mod limits;
mod lists;
mod lists_of_one_name;
mod maintenance;
mod mysql_releases;
mod named_locks;
#[cfg(feature = "sqlx-pool")]
mod own_pool;
mod pruning;
mod queue;
mod races;
mod read_only;
mod rights;
mod rows;
mod runs;
mod scene;
mod sessions;
mod shares;
mod tables;
mod tls;
mod together;
mod waiting;
