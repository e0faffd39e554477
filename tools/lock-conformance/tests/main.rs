//! The suite's own verdicts and documentation.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod docs;
mod verdicts;
