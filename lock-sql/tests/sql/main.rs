//! The scenarios that are the same on PostgreSQL and MariaDB.
#![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

mod application;
mod connections;
mod crowding;
mod diagnosis;
mod faults;
mod fence;
mod fence_function;
mod fence_holder;
mod fence_schedules;
mod fixture;
mod idle;
mod load;
mod login;
mod pruning;
mod queue;
mod rows;
mod server;
mod tables;
