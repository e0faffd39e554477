//! The core's public API, in paused time, on a store that can inject faults and count calls.

mod bursts;
mod cancellation;
mod deadlines;
mod denials;
mod dropped_handles;
mod large_sets;
mod late_calls;
mod obstacles;
mod order;
mod overload;
mod panics;
mod passing;
mod pauses;
mod racing_permits;
mod releases;
mod rounds;
mod runtimes;
mod scale;
mod sessions;
mod unpolled;
mod validity;
mod wait_limits;
mod waiting;
mod watched;
