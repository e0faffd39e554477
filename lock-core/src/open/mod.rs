//! From a URL to a store.

pub(crate) mod credentials;
mod driver_hints;
pub(crate) mod login;
pub(crate) mod move_side;
pub(crate) mod old_store;
mod quorum_driver;
pub(crate) mod registry;
pub(crate) mod timeout_hint;
pub(crate) mod tls;
pub(crate) mod url;

pub use self::credentials::{Credentials, CredentialsProvider};
pub use self::driver_hints::DriverHints;
pub use self::quorum_driver::QuorumDriver;
pub use self::registry::{Driver, MissingDriver, Registry, StoreKind};
pub use self::tls::{PemFile, Tls, TlsExt, TlsFiles};
pub use self::url::{StoreUrl, StoreUrlExt};
