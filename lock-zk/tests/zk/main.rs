//! Tests against real ZooKeeper servers: interoperation and faults.

#![allow(clippy::unwrap_used, reason = "tests panic on failure")]

mod access;
mod breaks;
mod connections;
mod contender;
mod conversion;
mod cost;
mod curator;
mod curator_shares;
mod diagnosis;
mod eviction;
mod fence_condition;
mod fixture;
mod kazoo;
mod layout;
mod leftovers;
mod limits;
mod linger;
mod long_waits;
mod maintenance;
mod node_loss;
mod other_data;
mod overflow;
mod privileges;
mod probes;
mod realm;
mod relay;
mod renewals;
mod replies;
mod rivals;
mod runs;
mod runtimes;
mod servers;
mod sessions;
mod shares;
mod shortcuts;
mod snapshot;
mod stale_follower;
mod uncontended;
mod upgrade_races;
