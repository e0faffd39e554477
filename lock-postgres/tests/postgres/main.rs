//! Tests on real servers, in addition to the conformance suite.

#![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

mod abandoned;
mod advisory;
mod advisory_leases;
mod batches;
mod bursts;
mod commits;
mod confirmations;
mod connections;
mod crashes;
mod diagnosis;
mod failover;
mod fence;
#[cfg(feature = "sqlx-pool")]
mod fenced_transactions;
mod fixture;
mod handovers;
mod incompatible;
mod interleavings;
mod leases;
mod libpq;
mod limits;
mod load;
mod long_queues;
mod maintenance;
mod managed;
mod messages;
#[cfg(feature = "sqlx-pool")]
mod own_pool;
mod pgpool;
mod pooler;
mod pruning;
mod read_only;
mod realm;
mod rights;
mod rows;
mod runs;
mod scene;
mod shares;
#[cfg(feature = "sqlx-pool")]
mod stalled_holders;
mod standbys;
mod tables;
mod tls;
mod tokens;
mod waiting;
