//! Shared locks, hold times and elections, in paused time, on the memory store with and without a queue.

mod combinations;
#[cfg(feature = "test-util")]
mod detached;
mod elections;
mod free_sets;
mod holders;
#[cfg(feature = "test-util")]
mod late_calls;
mod limits;
mod many_permits;
mod multi;
mod options;
mod rw_locks;
mod scoped;
mod semaphore_rules;
mod semaphores;
mod ungated_tries;
