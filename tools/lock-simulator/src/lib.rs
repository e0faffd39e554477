//! Runs seeded workloads and faults on a leasehold store, and checks rules of safety and progress.
//!
//! Write a test program with `harness = false`, and pass the conformance suite's [`Factory`](lock_conformance::Factory)
//! to [`run_each`]. Implement [`Deployment::open_through`](lock_conformance::Deployment::open_through), so that
//! connections can be cut in the middle of a call.

// | file | contents |
// |---|---|
// | `scenario.rs`, `faults.rs`, `terms.rs` | what a seed chooses: the store, the hosts, the faults and the options |
// | `hostility.rs` | the faults of a race |
// | `timeline.rs` | the time, the events and the rare paths of one run |
// | `deployment.rs` | which stores a process uses |
// | `process.rs`, `link.rs`, `proxies.rs` | a process that can crash or pause, and its faulty network |
// | `stores/` | the stores behind those links, and their true state |
// | `rules/` | the rules that compare processes |
// | `world.rs` | the state that all processes share |
// | `app.rs`, `waiting.rs`, `tenure.rs`, `audit.rs` | how a workload waits and holds, and the rules for each |
// | `votes.rs`, `holds.rs` | the rules for the lost ballots of a quorum, and for minimum holds |
// | `hosts.rs`, `incidents.rs` | starting processes, and what happens to them |
// | `workloads/` | what the processes do |
// | `simulation.rs`, `ending.rs`, `failure.rs` | one run, the rules for its end, and its failure |
// | `seeds.rs`, `batch.rs`, `verdict.rs`, `paused_time.rs`, `real_time.rs`, `canary.rs` | many runs, and their test programs |

#![allow(clippy::unwrap_used, reason = "a run fails by panicking")]

mod app;
mod audit;
mod batch;
mod canary;
mod deployment;
mod ending;
mod failure;
mod faults;
mod holds;
mod hostility;
mod hosts;
mod incidents;
mod link;
mod paused_time;
mod process;
mod proxies;
mod real_time;
mod rules;
mod scenario;
mod seeds;
mod simulation;
mod stores;
mod tenure;
mod terms;
mod timeline;
mod verdict;
mod votes;
mod waiting;
mod workloads;
mod world;

#[doc(hidden)] // For this crate's own test program; not a stable API.
pub use self::paused_time::run_in_paused_time;
pub use self::real_time::run_each;
