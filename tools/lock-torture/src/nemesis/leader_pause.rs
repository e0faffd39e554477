//! A fault that deposes a cluster's leader without its knowledge.
//!
//! A random pause lasts at most 1.5 TTLs, which is shorter than most elections. The leader then resumes as the leader,
//! and nothing tests what a deposed one does with its outdated state, its pending writes and its expired timers.

use std::time::{Duration, Instant};

use lock_testkit::{Cluster, wait_until};

use super::sleep_unless;
use crate::fault::{Fault, FaultKind, Target};
use crate::time::now;

/// Pauses the leader until it has a successor, and until its timers for the workers' leases have expired. Returns the
/// pause, or `None` if the run ended before it.
pub(super) fn pause_leader(cluster: &mut dyn Cluster, ttl: Duration, is_over: &impl Fn() -> bool) -> Option<Fault> {
    let leader = cluster.leader();
    if is_over() {
        return None;
    }
    // Consul lets a session live for up to two TTLs.
    let shortest_pause = ttl * 5 / 2;

    let from = now();
    cluster.pause_one(leader);
    let paused = Instant::now();
    wait_until("a successor of the paused leader", || is_over() || cluster.leader() != leader);
    sleep_unless(shortest_pause.saturating_sub(paused.elapsed()), is_over);
    cluster.resume_one(leader);
    Some(Fault { kind: FaultKind::Paused, target: Target::Server(leader), from, until: now() })
}
