//! The leasehold lock protocol over any backend that can read, create and conditionally replace a record.
//!
//! Implement [`Backend`] and pass it to [`CasStore::open`]. The store provides fencing tokens, readers,
//! permits, conversions, elections, minimum holds and run records.
//!
//! Each name has one record. A step reads it, drops the entries that have ended, applies its change and writes it
//! back if the version is unchanged. An uncontended cycle costs one read and two writes. Waiters take a ticket
//! in the same record, and are served in order.

mod admin;
mod backend;
mod client;
mod compat;
mod config;
mod layout;
mod protocol;
mod store;

pub use self::backend::{Backend, MAX_TOKENS_PER_WRITE, Occupancy, Read, Rival, Stamp, Stored, Update};
pub use self::client::{on_background, with_retry_after};
pub use self::config::CasConfig;
pub use self::store::CasStore;
