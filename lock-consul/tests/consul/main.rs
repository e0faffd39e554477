//! Consul-specific tests, on real servers.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod access;
mod child;
mod connections;
mod diagnosis;
mod facts;
mod failover;
mod fairness;
mod fixture;
mod go;
mod holds;
mod interop;
mod late_requests;
mod layout;
mod leaving;
mod maintenance;
mod many_waiters;
mod offers;
mod operators;
mod permit_batches;
mod permit_runtimes;
mod privileges;
mod refusals;
mod relay;
mod stale_grants;
mod stale_leader;
mod startup;
mod unused;
mod waiters;
