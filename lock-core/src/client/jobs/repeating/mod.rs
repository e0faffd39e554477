//! The loop over planned times, with what it skips after a clock is set back and retries after a restart.

pub(super) mod passed;
mod repeat;
mod unfinished;
