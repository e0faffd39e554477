//! Tests of this store alone, on real servers.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on shall panic")]

mod access;
mod callers;
mod child;
mod connections;
mod diagnosis;
mod facts;
mod fail_over;
mod fairness;
mod fixture;
mod go;
mod holds;
mod interop;
mod late_requests;
mod layout;
mod leaving;
mod maintenance;
mod operators;
mod privileges;
mod refusals;
mod relay;
mod stale_leader;
mod waiters;
