//! Tests against real etcd servers: interoperation and faults.

#![allow(clippy::unwrap_used, reason = "tests panic on failure")]

mod access;
mod admission;
mod batching;
mod cluster;
mod collisions;
mod cost;
mod diagnosis;
mod election;
mod eviction;
mod facts;
mod fence_condition;
mod fixture;
mod frozen_leader;
mod go;
mod grpc_proxy;
mod interop;
mod key_loss;
mod late_writes;
mod lease_moves;
mod listing;
mod logins;
mod long_ttl;
mod maintenance;
mod members;
#[cfg(feature = "etcd-client")]
mod own_client;
mod ownership;
mod realm;
mod relay;
mod replies;
mod runtimes;
mod scene;
mod server_limits;
mod sharer_replies;
mod sharers;
mod stale_grants;
mod stale_leader;
mod validity;
mod waiting;
