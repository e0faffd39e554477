//! The MongoDB store for leasehold. It keeps locks in one collection.
//!
//! Applications use it through `leasehold`, with the `mongodb` feature and a URL such as
//! `mongodb://10.0.0.1,10.0.0.2/app?replicaSet=rs0`. It needs MongoDB 5.0 or later. The protocol is [`lock_cas`].
//!
//! A store has one connection to each member, and up to ten more to the primary. After a failure or a silence, it opens a
//! second set, and waits for one such attempt at a time. Behind a proxy that accepts connections but never answers them, each
//! attempt takes its whole timeout, so a holder survives only a shorter outage.
//!
//! ```no_run
//! use lock_core::{Clock, Locks, Registry};
//! use lock_mongodb::MongoDbDriver;
//!
//! # async fn example() -> lock_core::Result<()> {
//! let registry = Registry::new().with(MongoDbDriver);
//! let url = "mongodb://127.0.0.1/app".parse()?;
//! let locks = Locks::builder_of(registry.open(&url, &Clock::system()).await?).build();
//! locks.lock("nightly-report").acquire().await?.release().await?;
//! # Ok(())
//! # }
//! ```

mod admin;
mod client;
mod config;
mod driver;
mod store;

pub use self::driver::{FINDING_CODES, MongoDbDriver};
