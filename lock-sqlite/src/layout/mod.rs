//! The stored format: tables, statements, keys and rows.

pub(crate) mod keys;
pub(crate) mod queue;
pub(crate) mod reboot;
pub(crate) mod record;
pub(crate) mod schema;
pub(crate) mod statements;
