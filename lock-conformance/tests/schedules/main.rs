//! Random schedules over the memory store and over quorums of it, in paused time. Clients' calls
//! are delayed, lost and repeated; clients give up at any moment, and act on outdated views.
//!
//! | file | content |
//! |---|---|
//! | `world.rs` | the record of who held which share when, and its checks; synchronous |
//! | `resource.rs` | a counter behind the real fence, behind weaker ones, and unfenced |
//! | `stores.rs` | the stores, behind faulty links |
//! | `schedule.rs` | one schedule |

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod resource;
mod schedule;
mod stores;
mod world;

use std::num::NonZeroU32;
use std::panic::catch_unwind;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{Clock, MemoryStore, Share};

use crate::resource::FenceAnomalies;
use crate::schedule::run_schedule;
use crate::stores::Stores;

const TTL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_millis(250);
const MAX_DELAY: Duration = Duration::from_millis(1500);
/// Schedules per test: fixed seeds by default, fresh ones in the full tier.
const QUICK_SCHEDULES: usize = 25;
const FULL_SCHEDULES: usize = 250;

/// The seeds to run. `LEASEHOLD_SCHEDULES` asks for that many fresh ones, `LEASEHOLD_SEED` for a
/// single one.
fn seeds() -> Vec<u64> {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect(name));
    if let Some(seed) = variable("LEASEHOLD_SEED") {
        return vec![seed];
    }
    let fresh = variable("LEASEHOLD_SCHEDULES").map(|count| count as usize);
    let (mut random, count) = match fresh.or(lock_testkit::is_full_tier().then_some(FULL_SCHEDULES)) {
        Some(count) => (Random::new(lock_core::random::bits128() as u64), count),
        None => (Random::new(0), QUICK_SCHEDULES),
    };
    (0..count).map(|_| random.next_u64()).collect()
}

/// Runs random schedules, and returns the anomalies seen behind the weaker fences.
fn check_schedules(stores: fn(u64) -> Stores) -> FenceAnomalies {
    let (seeds, mut fence_anomalies) = (seeds(), FenceAnomalies::default());
    for &seed in &seeds {
        let outcome = catch_unwind(|| run_schedule(stores, seed));
        fence_anomalies
            .add(outcome.unwrap_or_else(|_| panic!("repeat this schedule with LEASEHOLD_SEED={seed}")).fence_anomalies);
    }
    let cases = seeds.len();
    println!("no violation in {cases} schedules; {} conflicts without a fence", fence_anomalies.no_fence.conflicts);
    // Checks the harness itself: pauses that never cause a conflict would prove nothing.
    assert!(fence_anomalies.no_fence.conflicts > 0 || cases == 1, "without a fence there was no conflict");
    fence_anomalies
}

/// Runs random schedules whose clients share the name, and checks that a fence needs both of its marks.
fn check_shared_schedules(stores: fn(u64) -> Stores) {
    let fence_anomalies = check_schedules(stores);
    println!(
        "with one mark: {:?}; with that of exclusive tokens: {:?}",
        fence_anomalies.one_mark, fence_anomalies.exclusive_mark
    );
    if std::env::var("LEASEHOLD_SEED").is_err() {
        assert!(fence_anomalies.one_mark.refusals > 0, "a fence with one mark refused no live holder");
        assert!(fence_anomalies.exclusive_mark.conflicts > 0, "a fence with only the exclusive mark had no conflict");
    }
}

/// Chooses a memory store configuration by the seed.
fn memory_store(seed: u64) -> Stores {
    let store = if seed & 1 == 0 { MemoryStore::new() } else { MemoryStore::with_sessions(Clock::system()) };
    Stores::one(if seed & 2 == 0 { store } else { store.without_queue() })
}

const fn permit_of(permits: u32) -> Share {
    Share::Permit(NonZeroU32::new(permits).expect("a semaphore has a permit"))
}

#[test]
fn per_lease_ttls_keep_the_invariants() {
    check_schedules(|_| Stores::one(MemoryStore::new()));
}

#[test]
fn sessions_keep_the_invariants() {
    check_schedules(|_| Stores::one(MemoryStore::with_sessions(Clock::system())));
}

#[test]
fn quorum_keeps_the_invariants() {
    check_schedules(|_| Stores::quorum(3));
}

#[test]
fn quorum_of_three_with_data_loss_keeps_the_invariants() {
    check_schedules(|_| Stores::quorum(3).lossy());
}

#[test]
fn quorum_of_five_with_data_loss_keeps_the_invariants() {
    check_schedules(|_| Stores::quorum(5).lossy());
}

const READERS_AND_WRITERS: &[Share] = &[Share::Read, Share::Write, Share::Read, Share::Write, Share::Lock];

#[test]
fn readers_and_writers_keep_the_invariants() {
    check_shared_schedules(|seed| memory_store(seed).shared_by(READERS_AND_WRITERS));
}

#[test]
fn quorum_readers_and_writers_keep_the_invariants() {
    check_schedules(|_| Stores::quorum(3).shared_by(READERS_AND_WRITERS));
}

#[test]
fn permits_keep_the_invariants() {
    const SHARES: &[Share] = &[permit_of(3), permit_of(1), permit_of(2), permit_of(1)];
    check_shared_schedules(|seed| memory_store(seed).shared_by(SHARES));
}

#[test]
fn seed_reproduces_its_schedule() {
    let kinds: [fn(u64) -> Stores; 3] = [
        |seed| memory_store(seed).shared_by(READERS_AND_WRITERS),
        |_| Stores::quorum(3).shared_by(READERS_AND_WRITERS),
        |_| Stores::quorum(5).lossy(),
    ];
    for (kind, stores) in kinds.into_iter().enumerate() {
        let mut observations = 0;
        for seed in seeds().into_iter().step_by(5) {
            let [first, second] = [(); 2].map(|()| run_schedule(stores, seed).trace);
            observations += first.len();
            assert!(format!("{first:?}") == format!("{second:?}"), "kind {kind}: the runs of seed {seed} differ");
        }
        assert!(observations > 0 || seeds().len() == 1, "kind {kind}: no client was granted a lease");
    }
}

#[test]
fn regression_seeds_keep_the_invariants() {
    let sessions = |_| Stores::one(MemoryStore::with_sessions(Clock::system()));
    // A lease was moved to another session than the one that its holder relied on.
    for seed in [1_500_203_307_265_195_755, 15_468_278_663_270_634_671] {
        run_schedule(sessions, seed);
    }
    // A duplicate release took a vote of the same holder's next attempt.
    for seed in [263_482_651_582_979_545, 2_418_416_672_431_013_704] {
        run_schedule(|_| Stores::quorum(3), seed);
    }
    for seed in [13_214_049_733_422_684_750, 11_888_731_574_986_417_156] {
        run_schedule(|_| Stores::quorum(3).lossy(), seed);
    }
}
