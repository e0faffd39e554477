//! The core's public API, in paused time, on a store that can inject faults and count calls.

mod cancellation;
mod denials;
mod obstacles;
mod order;
mod overload;
mod panics;
mod releases;
mod runtimes;
mod scale;
mod sessions;
mod validity;
mod waiting;
mod watched;
