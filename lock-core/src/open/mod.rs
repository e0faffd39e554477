//! From a URL or a configuration to locks.

pub(crate) mod config;
pub(crate) mod connect;
mod connect_request;
pub(crate) mod credentials;
pub(crate) mod login;
mod move_side;
mod old_store;
#[cfg(test)]
#[cfg(feature = "test-util")]
mod properties;
mod quorum_driver;
pub(crate) mod registry;
pub(crate) mod timeout_hint;
pub(crate) mod tls;
pub(crate) mod url;

pub use self::config::{Config, KeyValue, Profile, Purpose, Require, StoreParts};
pub use self::connect::Connect;
pub use self::credentials::{Credentials, CredentialsProvider};
pub use self::quorum_driver::QuorumDriver;
pub use self::registry::{Driver, MissingDriver, Registry, StoreKind};
pub use self::tls::{PemFile, Tls, TlsFiles};
pub use self::url::StoreUrl;
