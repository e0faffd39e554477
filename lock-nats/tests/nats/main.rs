//! The NATS store on real servers.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod backup;
mod buckets;
mod cluster;
mod diagnosis;
mod fixture;
mod isolation;
mod logins;
mod pruning;
mod recreation;
