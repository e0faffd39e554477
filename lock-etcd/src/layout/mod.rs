//! Keys and their values: pure encoding and parsing.

pub(crate) mod keys;
pub(crate) mod leader_record;
pub(crate) mod queue;
pub(crate) mod record;
