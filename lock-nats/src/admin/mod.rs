//! Creating a bucket, and judging its settings.

pub(crate) mod guarantees;
pub(crate) mod init;
