//! Tests that run the `leasehold` executable.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[cfg(feature = "s3")]
mod cloud_crowd;
mod command;
#[cfg(all(
    feature = "consul",
    feature = "etcd",
    feature = "mysql",
    feature = "postgres",
    feature = "redis",
    feature = "sqlite",
    feature = "zk"
))]
mod compat;
#[cfg(all(feature = "mysql", feature = "postgres"))]
mod crowd;
#[cfg(all(feature = "redis", feature = "serve", feature = "sqlite"))]
mod serve;
#[cfg(all(target_os = "linux", feature = "sqlite"))]
mod without_proc;
