//! The stored values and the statements that both databases have.

pub(crate) mod record;
pub(crate) mod statements;
