//! The scenarios that are the same on PostgreSQL and MariaDB.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on shall panic")]

mod faults;
mod fixture;
mod idle;
mod load;
mod pruning;
mod queue;
mod server;
