//! Creating a bucket, identifying it, and judging its settings and health.

pub(crate) mod diagnose;
pub(crate) mod guarantees;
pub(crate) mod init;
pub(crate) mod realm;
