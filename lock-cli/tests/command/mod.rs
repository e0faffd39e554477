//! End-to-end tests that run the `leasehold` executable.

mod abandoned;
#[cfg(all(target_os = "linux", feature = "all-stores"))]
mod addresses;
#[cfg(feature = "all-stores")]
mod advice;
mod configuration;
#[cfg(feature = "consul")]
mod consul;
mod counter;
mod cron;
#[cfg(feature = "redis")]
mod denials;
mod deploy;
mod descendants;
#[cfg(all(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis", feature = "zk"))]
mod doctor;
mod election;
#[cfg(feature = "etcd")]
mod etcd;
mod fence;
mod fence_guide;
mod file;
#[cfg(feature = "redis")]
mod first_connection;
#[cfg(all(feature = "etcd", feature = "postgres", feature = "redis"))]
mod fleet_move;
mod flock;
mod hardening;
#[cfg(all(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis", feature = "zk"))]
mod hosts;
mod init;
mod input;
#[cfg(target_os = "linux")]
mod interrupts;
#[cfg(feature = "redis")]
mod job_cost;
mod job_guide;
mod loss;
mod messages;
mod missing_store;
mod mistakes;
#[cfg(all(feature = "postgres", feature = "redis"))]
mod move_guide;
mod moving;
#[cfg(all(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis", feature = "zk"))]
mod old_store;
mod once;
mod operators;
mod outages;
#[cfg(all(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis", feature = "zk"))]
mod periods;
mod phases;
mod quorum;
mod recipes;
#[cfg(feature = "redis")]
mod redis;
mod relative_paths;
mod releases;
mod remedies;
mod repeat;
#[cfg(all(feature = "etcd", feature = "postgres", feature = "redis", feature = "zk"))]
mod round_trips;
mod run;
mod sandbox;
mod schedules;
mod secrets;
#[cfg(any(feature = "consul", feature = "etcd", feature = "redis"))]
mod servers;
mod signals;
#[cfg(all(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis"))]
mod soak;
mod start;
mod steering;
mod steps;
mod terminal;
#[cfg(all(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis", feature = "zk"))]
mod tls;
#[cfg(all(feature = "redis", feature = "torture"))]
mod torture;
#[cfg(feature = "all-stores")]
mod unencrypted;
mod waiters;
mod warnings;
mod zombies;
