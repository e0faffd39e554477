//! A name keeps its rate when callers with time limits arrive faster than it can serve them. Time is simulated.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::Random;
use lock_conformance::steps::{grant, name};
use lock_core::{Claim, Clock, Holder, LockStore, Locks, Space};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::memory::Memory;
use crate::protocol::{LONG, refusal};

const WORK: Duration = Duration::from_millis(270);
/// The time from one grant to the next with patient callers: the work, a poll and four round trips.
const SECTION: Duration = Duration::from_millis(1050);
const LIMIT: Duration = Duration::from_secs(3);

async fn store(memory: &Memory, round_trip: Duration, is_notified: bool) -> CasStore<Memory> {
    let mut config = CasConfig::new("test");
    config.is_notified = is_notified;
    CasStore::open(memory.at_distance(round_trip), config, &Clock::system()).await.unwrap()
}

/// Each process has only one or two waiters at a time, which is too few for the core to notice the overload.
#[tokio::test(start_paused = true)]
async fn name_keeps_half_of_its_rate_with_few_waiters_per_process() {
    const SECTIONS: u32 = 100;
    for is_notified in [false, true] {
        let memory = Memory::new(true);
        let mut processes = Vec::new();
        for round_trip in [170, 176, 182, 188].map(Duration::from_millis) {
            processes.push(Locks::new(store(&memory, round_trip, is_notified).await));
        }
        let mut random = Random::new(0);
        let mut callers = JoinSet::new();
        let served = Arc::new(AtomicU32::new(0));
        for _ in 0..2 * SECTIONS {
            let locks = processes[random.below(processes.len() as u64) as usize].clone();
            let served = served.clone();
            callers.spawn(async move {
                let Ok(acquired) = timeout(LIMIT, locks.lock("job").acquire()).await else { return };
                served.fetch_add(1, Ordering::Relaxed);
                sleep(WORK).await;
                acquired.unwrap().release().await.unwrap();
            });
            sleep(SECTION / 4 + random.duration_below(SECTION / 2)).await;
        }
        callers.join_all().await;
        let served = served.load(Ordering::Relaxed);
        assert!(2 * served >= SECTIONS, "{served} of {SECTIONS} were served; notified: {is_notified}");
    }
}

/// Two processes, and a name with one waiter of the second.
struct Fixture {
    impatient: CasStore<Memory>,
    other: CasStore<Memory>,
    first: Claim,
}

impl Fixture {
    /// The name is held while the waiters arrive. They then give up after [`LIMIT`], when it is free or still held.
    async fn after_departures(count: usize, is_freed: bool) -> Fixture {
        let memory = Memory::new(true);
        let impatient = store(&memory, Duration::ZERO, false).await;
        let other = store(&memory, Duration::ZERO, false).await;
        let holder = Claim::new(name("job"), LONG);
        grant(&other, &holder).await;
        let first = wait_in(&other).await;
        let mut waiters = Vec::new();
        for _ in 0..count {
            waiters.push(wait_in(&impatient).await);
        }
        sleep(LIMIT).await;
        if is_freed {
            other.release(&holder, Duration::ZERO).await.unwrap();
        }
        for waiter in &waiters {
            impatient.release(waiter, Duration::ZERO).await.unwrap();
        }
        Fixture { impatient, other, first }
    }

    async fn queued(&self) -> Vec<Holder> {
        let waiters = self.other.waiters(&name("job"), Space::Locks).await.unwrap();
        waiters.iter().filter_map(|by| by.holder).collect()
    }
}

async fn wait_in(store: &dyn LockStore) -> Claim {
    let claim = Claim::queueing(name("job"), LONG);
    refusal(store, &claim).await;
    claim
}

#[tokio::test(start_paused = true)]
async fn waiter_that_outlasts_those_that_gave_up_gets_its_place() {
    let fixture = Fixture::after_departures(4, true).await;
    let patient = wait_in(&fixture.impatient).await;
    assert_eq!(fixture.queued().await, [fixture.first.holder()]);
    grant(&fixture.other, &fixture.first).await;
    sleep(LIMIT / 2).await;
    let later = wait_in(&fixture.other).await;
    refusal(&fixture.impatient, &patient).await;
    assert_eq!(fixture.queued().await, [later.holder()]);
    sleep(LIMIT).await;
    refusal(&fixture.impatient, &patient).await;
    assert_eq!(fixture.queued().await, [patient.holder(), later.holder()]);
}

#[tokio::test(start_paused = true)]
async fn few_departures_or_a_long_hold_leave_the_order_alone() {
    for (count, is_freed) in [(3, true), (8, false)] {
        let fixture = Fixture::after_departures(count, is_freed).await;
        let next = wait_in(&fixture.impatient).await;
        assert_eq!(fixture.queued().await, [fixture.first.holder(), next.holder()], "after {count} departures");
    }
}

#[tokio::test(start_paused = true)]
async fn shedding_ends_when_no_waiter_gives_up() {
    let fixture = Fixture::after_departures(4, true).await;
    grant(&fixture.other, &fixture.first).await;
    let ahead = wait_in(&fixture.other).await;
    sleep(Duration::from_secs(31)).await;
    let next = wait_in(&fixture.impatient).await;
    assert_eq!(fixture.queued().await, [ahead.holder(), next.holder()]);
}
