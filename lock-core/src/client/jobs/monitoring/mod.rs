//! The health of a job. Nothing here reads a clock or a store.
//!
//! `due_runs` gives each planned time a state, `observation` interprets single records, and `contest` finds schedules
//! that take turns. `health` derives the `status` of each schedule from them.

mod contest;
mod due_runs;
pub(super) mod health;
pub(super) mod observation;
pub(super) mod status;
