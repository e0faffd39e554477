//! Redis-specific tests, on real servers.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod acknowledgements;
mod batch;
mod batch_tokens;
mod batching;
mod compatible;
mod counters;
mod credentials;
mod denials;
mod diagnosis;
mod expiry;
mod facts;
mod faults;
mod fence;
mod fixture;
mod interop;
mod late_calls;
mod listing;
mod load;
mod maintenance;
mod membership;
#[cfg(feature = "redis-connection")]
mod own_connection;
mod passing;
mod queue;
mod redis_cli;
mod redlock;
mod replicas;
mod resharding;
mod resumed_holders;
mod runs;
mod runtimes;
mod script_dialects;
mod security;
mod server_name;
mod shares;
mod switchover;
mod tokens;
mod waiting;
