//! A distant process makes progress beside busy nearby ones. Time is simulated, and the settings are the defaults.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::steps::{grant, name};
use lock_core::{BreakMode, Claim, Clock, ErrorKind, LockStore, Locks, ReleaseOutcome, Share, Space};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::memory::{Memory, WriteFault};
use crate::protocol::{LONG, claim, seeded};

const NEAR: Duration = Duration::from_millis(6);
const DISTANCES: [Duration; 3] = [Duration::from_millis(80), Duration::from_millis(300), Duration::from_millis(500)];
const TTL: Duration = Duration::from_secs(15);
const JOB: Duration = Duration::from_millis(150);

async fn store(memory: &Memory, round_trip: Duration) -> CasStore<Memory> {
    CasStore::open(memory.at_distance(round_trip), CasConfig::new("test"), &Clock::system()).await.unwrap()
}

async fn locks(memory: &Memory, round_trip: Duration) -> Locks {
    Locks::builder(store(memory, round_trip).await).ttl(TTL).build()
}

/// Nearby processes that repeat one action until they are dropped.
struct Crowd {
    _tasks: JoinSet<()>,
    rounds: Arc<AtomicU32>,
}

impl Crowd {
    async fn start<F>(memory: &Memory, size: usize, action: fn(Locks) -> F) -> Crowd
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut tasks = JoinSet::new();
        let rounds = Arc::new(AtomicU32::new(0));
        for _ in 0..size {
            let locks = locks(memory, NEAR).await;
            let rounds = rounds.clone();
            tasks.spawn(async move {
                loop {
                    action(locks.clone()).await;
                    rounds.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        sleep(Duration::from_secs(1)).await;
        Crowd { _tasks: tasks, rounds }
    }

    fn rounds(&self) -> u32 {
        self.rounds.load(Ordering::Relaxed)
    }
}

async fn take_turn(locks: Locks) {
    let guard = locks.lock("job").acquire().await.unwrap();
    sleep(JOB).await;
    guard.release().await.unwrap();
}

async fn use_permit(locks: Locks) {
    let permit = locks.semaphore("job", 8).acquire().await.unwrap();
    sleep(JOB).await;
    permit.release().await.unwrap();
}

async fn read(locks: Locks) {
    let guard = locks.rw_lock("job").read().await.unwrap();
    sleep(JOB).await;
    guard.release().await.unwrap();
}

async fn wait_briefly(locks: Locks) {
    locks.lock("job").wait(Duration::from_millis(300)).acquire().await.unwrap_err();
}

/// Two waiters overlap, so that one joins the queue while the other leaves it.
async fn wait_very_briefly(locks: Locks) {
    let wait = |millis| locks.lock("job").wait(Duration::from_millis(millis)).acquire();
    let (shorter, longer) = tokio::join!(wait(30), wait(50));
    assert!(shorter.is_err() && longer.is_err());
}

#[tokio::test(start_paused = true)]
async fn short_waits_leave_the_holders_record_alone() {
    let memory = Memory::new(true);
    let guard = locks(&memory, DISTANCES[1]).await.lock("job").acquire().await.unwrap();
    let version = memory.state().records["job"].0;
    let crowd = Crowd::start(&memory, 8, wait_briefly).await;
    assert!(crowd.rounds() >= 8);
    assert_eq!(memory.state().records["job"].0, version);
    sleep(TTL * 2).await;
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn distant_permit_is_granted_renewed_and_released() {
    for distance in DISTANCES {
        let memory = Memory::new(true);
        let far = locks(&memory, distance).await;
        let crowd = Crowd::start(&memory, 4, use_permit).await;
        let rate_alone = crowd.rounds();
        let permit = far.semaphore("job", 8).wait(Duration::from_secs(10)).acquire().await.unwrap();
        let before = crowd.rounds();
        sleep(TTL * 2).await;
        let rate = (crowd.rounds() - before) / 30;
        permit.release().await.unwrap();
        assert!(rate > rate_alone / 2, "at {distance:?}, the others fell from {rate_alone} to {rate} jobs a second");
    }
}

/// The order of the races is seeded, because the farthest reader is at the limit of what the protocol supports.
#[test]
fn several_distant_readers_keep_their_leases() {
    seeded(async {
        let memory = Memory::new(true);
        let mut guards = Vec::new();
        for distance in [DISTANCES[0], DISTANCES[0], DISTANCES[1], DISTANCES[1], DISTANCES[2]] {
            guards.push(locks(&memory, distance).await.rw_lock("job").read().await.unwrap());
        }
        let crowd = Crowd::start(&memory, 4, read).await;
        let before = crowd.rounds();
        sleep(TTL * 2).await;
        assert!(crowd.rounds() > before + 100, "the nearby readers ran {} times", crowd.rounds() - before);
        for guard in guards {
            guard.release().await.unwrap();
        }
    });
}

/// The requests of other writers change the priority record in every second round trip of the distant reader.
#[test]
fn distant_renewal_finds_a_gap_between_other_requests_for_priority() {
    seeded(async {
        let memory = Memory::new(true);
        let far = locks(&memory, DISTANCES[2]).await.rw_lock("job").read().await.unwrap();
        let _crowd = Crowd::start(&memory, 1, read).await;
        let key = "lh-priority.job";
        for write in 1..=120 {
            sleep(2 * DISTANCES[2]).await;
            let mut state = memory.state();
            let Some((version, body)) = state.records.get(key).cloned() else { continue };
            let mut record: serde_json::Value = serde_json::from_str(&body).unwrap();
            record["write"] = write.into();
            state.apply(key, Some(version), &record.to_string()).unwrap();
        }
        far.release().await.unwrap();
    });
}

#[tokio::test(start_paused = true)]
async fn nearby_renewals_do_not_starve_a_distant_one() {
    let memory = Memory::new(true);
    let far = locks(&memory, DISTANCES[1]).await.rw_lock("job").read().await.unwrap();
    let mut near = Vec::new();
    for _ in 0..20 {
        let lock = locks(&memory, NEAR).await.rw_lock("job").ttl(Duration::from_secs(6));
        near.push(lock.read().await.unwrap());
        sleep(Duration::from_millis(80)).await;
    }
    sleep(TTL * 3).await;
    far.release().await.unwrap();
    for guard in near {
        guard.release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn distant_operator_breaks_a_permit_on_a_busy_record() {
    for distance in DISTANCES {
        let memory = Memory::new(true);
        let stuck = claim().with_share(Share::Permit(NonZeroU32::new(8).unwrap()));
        grant(&store(&memory, NEAR).await, &stuck).await;
        let far = store(&memory, distance).await;
        let seen = far.inspect(&name("job"), Space::Permits).await.unwrap().remove(0);
        let _crowd = Crowd::start(&memory, 4, use_permit).await;
        let started = Instant::now();
        assert!(far.break_lock(&name("job"), &seen, BreakMode::Now).await.unwrap().is_some());
        assert!(started.elapsed() < Locks::DEFAULT_CALL_TIMEOUT, "{:?} at {distance:?}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn distant_waiter_is_served_among_nearby_ones() {
    for (size, distance) in [1, 4, 16].into_iter().flat_map(|size| DISTANCES.map(|distance| (size, distance))) {
        let memory = Memory::new(true);
        let far = locks(&memory, distance).await;
        let _crowd = Crowd::start(&memory, size, take_turn).await;
        for _ in 0..2 {
            let acquired = far.lock("job").wait(Duration::from_secs(12)).acquire().await;
            acquired.unwrap_or_else(|error| panic!("{size} at {distance:?}: {error}")).release().await.unwrap();
            sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Returns the time that a process at this distance needs to acquire the lock.
async fn time_to_acquire(memory: &Memory, distance: Duration) -> Duration {
    let far = locks(memory, distance).await;
    let started = Instant::now();
    let guard = far.lock("job").acquire().await.unwrap();
    let time = started.elapsed();
    guard.release().await.unwrap();
    time
}

/// The nearby waiters are served while the distant one has priority, so the last one's release finds spent tickets.
#[test]
fn distant_ticket_is_written_at_its_first_attempt_with_priority() {
    for (size, distance) in [(4, 500), (6, 500), (2, 550), (6, 550)] {
        let distance = Duration::from_millis(distance);
        let time = seeded(async {
            let memory = Memory::new(true);
            let _crowd = Crowd::start(&memory, size, take_turn).await;
            time_to_acquire(&memory, distance).await
        });
        // Six round trips for the ticket, and up to three for the grant. Another lost race costs two more.
        assert!(time < distance * 10, "{time:?} among {size} processes at {distance:?}");
    }
}

/// Each new ticket must wait for the withdrawal of the previous one, which loses races too.
#[test]
fn distant_callers_that_retry_a_short_wait_get_contended() {
    seeded(async {
        let memory = Memory::new(true);
        let _crowd = Crowd::start(&memory, 4, take_turn).await;
        let retry = async || {
            let lock = locks(&memory, DISTANCES[2]).await.lock("job").wait(Duration::from_secs(1));
            for _ in 0..10 {
                if let Err(error) = lock.acquire().await {
                    assert_eq!(error.kind(), ErrorKind::Contended, "{error}");
                }
            }
        };
        tokio::join!(retry(), retry());
    });
}

#[tokio::test(start_paused = true)]
async fn distant_waiter_is_not_overtaken_once_it_waits() {
    let memory = Memory::new(true);
    let far = locks(&memory, DISTANCES[1]).await;
    let crowd = Crowd::start(&memory, 8, take_turn).await;
    let refused_at = Arc::new(AtomicU32::new(0));
    let on_wait = {
        let refused_at = refused_at.clone();
        let rounds = crowd.rounds.clone();
        move |_: &_| {
            let _ =
                refused_at.compare_exchange(0, rounds.load(Ordering::Relaxed), Ordering::Relaxed, Ordering::Relaxed);
        }
    };
    let _guard = far.lock("job").on_wait(on_wait).wait(LONG).acquire().await.unwrap();
    let served_before = crowd.rounds() - refused_at.load(Ordering::Relaxed);
    assert!(served_before <= 8, "{served_before} were served first");
}

#[tokio::test(start_paused = true)]
async fn distant_waiter_joins_a_busy_queue_within_seconds() {
    for distance in [60, 200].map(Duration::from_millis) {
        for _ in 0..2 {
            let memory = Memory::new(true);
            let near = store(&memory, Duration::ZERO).await;
            let far = store(&memory, distance).await;
            grant(&near, &claim()).await;
            let _crowd = Crowd::start(&memory, 2, wait_very_briefly).await;
            let far = Locks::new(far);
            let _waiter = tokio::spawn(far.rw_lock("job").read());
            sleep(Duration::from_secs(2) + distance * 10).await;
            let waiters = near.waiters(&name("job"), Space::Locks).await.unwrap();
            assert!(waiters.iter().any(|by| by.share == Share::Read), "no ticket from {distance:?} away");
        }
    }
}

/// The first waiter's request for priority delays that of the second.
#[test]
fn second_distant_waiter_joins_a_busy_queue_within_seconds() {
    let distance = Duration::from_millis(60);
    seeded(async {
        for round in 0..6 {
            let memory = Memory::new(true);
            let near = store(&memory, Duration::ZERO).await;
            let first = locks(&memory, distance).await;
            let second = locks(&memory, distance).await;
            grant(&near, &claim()).await;
            let _crowd = Crowd::start(&memory, 2, wait_very_briefly).await;
            let mut readers = JoinSet::new();
            readers.spawn(first.rw_lock("job").read());
            sleep(Duration::from_millis(400)).await;
            readers.spawn(second.rw_lock("job").read());
            sleep(Duration::from_secs(2) + distance * 10).await;
            let waiters = near.waiters(&name("job"), Space::Locks).await.unwrap();
            let queued = waiters.iter().filter(|by| by.share == Share::Read).count();
            assert_eq!(queued, 2, "the distant waiters with a ticket in round {round}");
        }
    });
}

#[tokio::test(start_paused = true)]
async fn dead_writer_with_a_long_ttl_keeps_readers_out_for_seconds() {
    for has_clock in [true, false] {
        let memory = Memory::new(has_clock);
        let near = store(&memory, NEAR).await;
        grant(&near, &claim().with_share(Share::Read)).await;
        near.request(&Claim::queueing(name("job"), LONG).with_share(Share::Write)).await.unwrap();
        let reader = locks(&memory, NEAR).await.rw_lock("job").wait(Duration::from_secs(4));
        reader.read().await.unwrap().release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn live_distant_writer_keeps_readers_out() {
    for is_notified in [true, false] {
        let memory = Memory::new(true);
        let mut config = CasConfig::new("test");
        config.is_notified = is_notified;
        let far = CasStore::open(memory.at_distance(DISTANCES[1]), config, &Clock::system()).await.unwrap();
        let near = locks(&memory, NEAR).await;
        let first = near.rw_lock("job").read().await.unwrap();
        let writer = tokio::spawn(Locks::new(far).rw_lock("job").write());
        sleep(Duration::from_secs(3)).await;
        near.rw_lock("job").wait(Duration::from_secs(60)).read().await.unwrap_err();
        first.release().await.unwrap();
        writer.await.unwrap().unwrap().release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn slow_release_whose_copy_conflicts_reports_held() {
    for delay in (1100..3000).step_by(100) {
        let memory = Memory::new(true);
        let store = store(&memory, NEAR).await;
        let claim = claim();
        grant(&store, &claim).await;
        memory.state().planned_faults.push_back(WriteFault::Slow(Duration::from_millis(delay)));
        assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held, "{delay} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn release_whose_id_has_left_the_record_reports_held() {
    let memory = Memory::new(true);
    let far = store(&memory, DISTANCES[1]).await;
    let near = store(&memory, Duration::ZERO).await;
    let holder = claim();
    grant(&far, &holder).await;
    memory.state().planned_faults.push_back(WriteFault::AppliedWithError);
    let others = async {
        sleep(DISTANCES[1] * 2 / 3).await;
        for _ in 0..20 {
            let next = claim();
            grant(&near, &next).await;
            near.release(&next, Duration::ZERO).await.unwrap();
        }
    };
    let (released, ()) = tokio::join!(far.release(&holder, Duration::ZERO), others);
    assert_eq!(released.unwrap(), ReleaseOutcome::Held);
}

#[tokio::test(start_paused = true)]
async fn release_of_a_broken_lease_reports_the_loss_after_many_writes() {
    let memory = Memory::new(true);
    let store_of_holder = store(&memory, NEAR).await;
    let other = locks(&memory, NEAR).await;
    let holder = claim();
    grant(&store_of_holder, &holder).await;
    let seen = store_of_holder.inspect(&name("job"), Space::Locks).await.unwrap().remove(0);
    other.break_lock("job", &seen, BreakMode::Now).await.unwrap();
    for _ in 0..20 {
        take_turn(other.clone()).await;
    }
    assert_eq!(store_of_holder.release(&holder, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
}

#[tokio::test(start_paused = true)]
async fn contention_leaves_at_most_four_records_which_prune_deletes() {
    let memory = Memory::new(true);
    let far = locks(&memory, DISTANCES[1]).await;
    let crowd = Crowd::start(&memory, 4, take_turn).await;
    for _ in 0..3 {
        take_turn(far.clone()).await;
    }
    drop(crowd);
    sleep(TTL * 2).await;
    let keys = || memory.state().records.keys().filter(|key| key.ends_with("job")).cloned().collect::<Vec<_>>();
    assert!((3..=4).contains(&keys().len()), "{:?}", keys());
    assert_eq!(store(&memory, NEAR).await.prune(Duration::from_secs(10)).await.unwrap(), 1);
    assert_eq!(keys(), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn role_without_access_to_the_queue_still_waits_and_excludes() {
    for denies_reads in [true, false] {
        let memory = Memory::new(true);
        memory.state().denies_auxiliary_writes = true;
        memory.state().denies_auxiliary_reads = denies_reads;
        let holder = locks(&memory, NEAR).await.lock("job").acquire().await.unwrap();
        let waiter = tokio::spawn(locks(&memory, NEAR).await.lock("job").acquire());
        sleep(TTL * 2).await;
        assert!(!waiter.is_finished());
        holder.release().await.unwrap();
        let guard = tokio::time::timeout(Duration::from_secs(2), waiter).await.unwrap().unwrap().unwrap();
        guard.release().await.unwrap();
    }
}

#[test]
fn releases_outlast_a_burst_of_requests_for_free_names() {
    // Most of the larger burst's requests time out in the backlog, and are repeated.
    for count in [400, 800] {
        seeded(async {
            let locks = Locks::new(store(&Memory::new(true), Duration::from_millis(200)).await);
            let mut cycles = JoinSet::new();
            for number in 0..count {
                let lock = locks.lock(format!("order-{number}"));
                cycles.spawn(async move { lock.acquire().await?.release().await });
            }
            let errors: Vec<_> = cycles.join_all().await.into_iter().filter_map(Result::err).collect();
            assert!(errors.is_empty(), "{} of {count} cycles failed: {}", errors.len(), errors[0]);
        });
    }
}
