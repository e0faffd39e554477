//! When a failed call is repeated, and after which pause.

mod backoff;
mod denials;
mod first_connection;
mod policy;
mod release;
mod report;
mod server_full;

pub use self::backoff::Backoff;
pub(crate) use self::denials::is_lasting_denial;
pub use self::denials::{DENIAL_LIMIT, final_error, is_denial};
pub use self::first_connection::FirstConnection;
pub use self::policy::Retry;
pub(crate) use self::release::freed_unverified;
pub use self::release::{RELEASE_RETRY_TIME, is_freed_unverified};
pub use self::report::RETRY_TARGET;
pub use self::server_full::{SERVER_FULL, is_server_full};
