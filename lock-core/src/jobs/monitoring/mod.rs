//! The health of a job. Nothing here reads a clock or a store.

pub(super) mod health;
pub(super) mod status;
