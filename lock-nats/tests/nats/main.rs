//! The NATS store on real servers.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod buckets;
mod cluster;
mod fixture;
mod logins;
