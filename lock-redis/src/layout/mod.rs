//! Keys, values, scripts, and the parsing of replies. Nothing here does I/O.
//!
//! The layout has no stored version number, so every change must be one that the previous release can ignore.

pub(crate) mod keys;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod reply;
pub(crate) mod script;
pub(crate) mod server_info;
