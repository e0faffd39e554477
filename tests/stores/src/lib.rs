//! Deployments of every store, shared by the cross-store tests.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]
#![allow(missing_docs, missing_debug_implementations, reason = "only tests use this crate")]

pub mod fixture;
pub mod servers;
pub mod wait;
