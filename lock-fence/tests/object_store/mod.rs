//! Fenced object writes in memory, on an S3 server and in a local directory.

mod conditional_writes;
mod fixture;
mod local;
mod s3;
