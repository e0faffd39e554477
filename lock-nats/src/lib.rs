//! The NATS store for leasehold. It keeps locks in a JetStream key-value bucket.
//!
//! Applications use it through `leasehold`, with the `nats` feature and a URL such as `nats://10.0.0.1,10.0.0.2/locks`.
//! It needs NATS 2.10.23 or later. The protocol is [`lock_cas`].
//!
//! ```no_run
//! use lock_core::{Clock, Locks, Registry};
//! use lock_nats::NatsDriver;
//!
//! # async fn example() -> lock_core::Result<()> {
//! let registry = Registry::new().with(NatsDriver);
//! let url = "nats://127.0.0.1/locks".parse()?;
//! registry.init(&url).await?;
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

pub use self::driver::{FINDING_CODES, NatsDriver};
