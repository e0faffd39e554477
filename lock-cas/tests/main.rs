//! The protocol on an in-memory backend.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod faults;
#[allow(dead_code, reason = "the conformance program uses the rest")]
mod memory;
mod protocol;
