//! The tables, their rows and the SQL. Nothing here does I/O.

pub(crate) mod list;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod schema;
pub(crate) mod statement;
pub(crate) mod statements;
