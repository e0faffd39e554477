//! Fenced object writes in memory, on an S3 server and in a local directory.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

mod conditional_writes;
mod local;
mod s3;
