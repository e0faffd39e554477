//! The stored text of a job: what it contains, how it is changed, and how a move merges two copies of it.

mod copies;
pub(super) mod dropped;
pub(super) mod earlier_ids;
pub(crate) mod format;
pub(super) mod identity;
pub(super) mod log;
pub(crate) mod merged;
pub(super) mod older_versions;
mod overflow;
pub(crate) mod overflow_name;
pub(super) mod pause;
pub(super) mod record;
pub(super) mod retention;
mod selection;
pub(super) mod span;
