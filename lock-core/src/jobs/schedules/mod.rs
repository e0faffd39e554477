//! The stored schedules of a job, and how they change.

pub(super) mod declare;
pub(super) mod definition;
pub(super) mod moved_runs;
