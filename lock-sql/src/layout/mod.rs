//! The stored values and the statements that both databases have.

pub(crate) mod literals;
pub(crate) mod record;
pub(crate) mod rows;
pub(crate) mod statements;
