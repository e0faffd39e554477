//! Paths, node names and records: pure encoding and parsing. The format has no stored version number.

pub(crate) mod entry_name;
pub(crate) mod keys;
pub(crate) mod queue;
pub(crate) mod record;
