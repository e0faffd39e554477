//! The MongoDB store on real servers.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod bursts;
mod collections;
mod fencing;
mod fixture;
mod logins;
mod members;
mod replica_set;
mod standalone;
