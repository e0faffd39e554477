//! One start of a job: `rules` decides whether it may run, `start` waits for the lock, and `run` records the outcome.

mod missed;
mod not_started;
mod recording;
pub(super) mod rules;
pub(super) mod run;
pub(super) mod start;
pub(super) mod warnings;
