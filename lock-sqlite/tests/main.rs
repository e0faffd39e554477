//! The SQLite store within one process.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod diagnosis;
mod fixture;
mod opening;
mod steps;
