//! The core's behaviour through its public API, on in-memory stores.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod abandonment;
#[cfg(feature = "test-util")]
mod application;
#[cfg(feature = "blocking")]
mod blocking;
mod config_secrets;
mod cost;
#[cfg(feature = "test-util")]
mod denied_access;
mod engine;
mod events;
mod fixture;
mod foreign_urls;
mod jobs;
#[cfg(all(feature = "metrics", feature = "test-util"))]
mod metrics;
mod moving;
mod quorum;
#[cfg(feature = "test-util")]
mod runtime_end;
mod shares;
