//! The S3 and Azure Blob Storage stores for leasehold. Each lock is an object, so they need no server besides a bucket.
//!
//! Applications use them through `leasehold`, with the `s3` or `azure` feature and a URL such as
//! `s3://my-bucket/locks`.
//!
//! ```no_run
//! use lock_core::{Clock, Locks};
//! use lock_object_store::S3Config;
//!
//! # async fn example() -> lock_core::Result<()> {
//! let locks = Locks::new(lock_object_store::connect(S3Config::new("my-bucket"), &Clock::system()).await?);
//! locks.lock("nightly-report").acquire().await?.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The protocol is [`lock_cas`], on conditional writes. Waiters poll, and objects are never deleted.

#[cfg(feature = "azure")]
pub mod azure;
mod client;
mod config;
mod driver;
mod error;
mod retention;
mod store;

pub use self::config::{S3Config, S3Credentials};
pub use self::driver::S3Driver;
pub use self::store::{Bucket, FINDING_CODES, S3Store, connect};
