//! Creating the tables, and probing the server. Inspection, breaking and pruning are in `lock-sql`.

pub(crate) mod diagnose;
pub(crate) mod guarantees;
pub(crate) mod init;
mod row_security;
pub(crate) mod standbys;
