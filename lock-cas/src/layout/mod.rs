//! Keys and records.

pub(crate) mod keys;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod term;
