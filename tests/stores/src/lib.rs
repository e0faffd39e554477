//! Deployments of every store, shared by the cross-store tests and the benchmarks.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]
#![allow(missing_docs, missing_debug_implementations, reason = "only tests use this crate")]

pub mod consul_http;
pub mod fixture;
