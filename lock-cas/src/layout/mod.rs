//! Keys and records.

pub(crate) mod keys;
pub(crate) mod record;
