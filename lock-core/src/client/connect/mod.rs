//! From a URL or a configuration to locks.

pub(crate) mod builder;
pub(crate) mod config;
#[cfg(test)]
#[cfg(feature = "test-util")]
mod properties;
mod request;

pub use self::builder::Connect;
pub use self::config::{Config, KeyValue, Profile, Purpose, Require, StoreParts};
