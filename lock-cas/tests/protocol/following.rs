//! A waiter that polls only the holders' record still notices what happens in the queue. Time is simulated.

use std::time::Duration;

use lock_cas::CasStore;
use lock_conformance::steps::{grant, name};
use lock_core::{BreakMode, Claim, Contention, Error, ErrorKind, LockStore, Locks, Result, Space};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::memory::{Memory, WriteFault};
use crate::protocol::{LONG, claim, open_at, refusal};

const ROUND_TRIP: Duration = Duration::from_millis(2);
const FAR: Duration = Duration::from_millis(40);

/// A holder, three claims that the test drives, and behind them a waiter of another process.
struct Queue {
    memory: Memory,
    store: CasStore<Memory>,
    holder: Claim,
    ahead: Vec<Claim>,
    waiter: JoinHandle<Result<()>>,
}

impl Queue {
    async fn new() -> Queue {
        let memory = Memory::new(true);
        let store = open_at(&memory, ROUND_TRIP, false).await;
        let holder = claim();
        grant(&store, &holder).await;
        let ahead: Vec<_> = (0..3).map(|_| Claim::queueing(name("job"), LONG)).collect();
        for claim in &ahead {
            refusal(&store, claim).await;
        }
        let lock = Locks::new(open_at(&memory, ROUND_TRIP, false).await).lock("job").wait(Duration::from_secs(10));
        let waiter = tokio::spawn(async move { lock.acquire().await?.release().await });
        sleep(10 * ROUND_TRIP).await;
        Queue { memory, store, holder, ahead, waiter }
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_takes_the_name_soon_after_those_ahead_have_left() {
    let queue = Queue::new().await;
    for claim in queue.ahead.iter().chain([&queue.holder]) {
        queue.store.release(claim, Duration::ZERO).await.unwrap();
    }
    timeout(25 * ROUND_TRIP, queue.waiter).await.expect("the name stays free").unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn waiter_notices_during_a_hold_that_those_ahead_have_left() {
    // At its old position, the waiter would by then sleep for hundreds of milliseconds.
    for hold in (400..=800).step_by(100).map(Duration::from_millis) {
        let queue = Queue::new().await;
        for claim in &queue.ahead {
            queue.store.release(claim, Duration::ZERO).await.unwrap();
        }
        sleep(hold).await;
        let released = Instant::now();
        queue.store.release(&queue.holder, Duration::ZERO).await.unwrap();
        queue.waiter.await.unwrap().unwrap();
        let handover = released.elapsed();
        assert!(handover < Duration::from_millis(100), "after {hold:?}, the handover took {handover:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_notices_its_eviction_during_a_hold() {
    let queue = Queue::new().await;
    let waiters = queue.store.waiters(&name("job"), Space::Locks).await.unwrap();
    queue.store.break_lock(&name("job"), &waiters[3], BreakMode::Now).await.unwrap().unwrap();
    timeout(Contention::ENTRY_TTL, queue.waiter).await.expect("the waiter stays").unwrap().unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn waiter_reports_an_outage_instead_of_contention() {
    let queue = Queue::new().await;
    queue.memory.state().outage = Some((Error::refused(ErrorKind::Unavailable, "down"), Instant::now() + LONG));
    let error = queue.waiter.await.unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
}

#[tokio::test(start_paused = true)]
async fn releases_do_not_write_the_queue() {
    let queue = Queue::new().await;
    let stored = || queue.memory.state().records["lh-queue.job"].1.clone();
    let before = stored();
    queue.store.release(&queue.holder, Duration::ZERO).await.unwrap();
    for claim in &queue.ahead {
        grant(&queue.store, claim).await;
        queue.store.release(claim, Duration::ZERO).await.unwrap();
    }
    queue.waiter.await.unwrap().unwrap();
    assert_eq!(stored(), before);

    // The spent tickets block nobody, even after many more grants.
    for _ in 0..40 {
        let next = claim();
        grant(&queue.store, &next).await;
        queue.store.release(&next, Duration::ZERO).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawal_does_not_compete_with_the_holder() {
    let queue = Queue::new().await;
    let version = queue.memory.state().records["job"].0;
    queue.store.release(&queue.ahead[0], Duration::ZERO).await.unwrap();
    assert_eq!(queue.memory.state().records["job"].0, version);
}

#[tokio::test(start_paused = true)]
async fn last_waiter_releases_in_one_round_trip() {
    for has_newcomer in [false, true] {
        let memory = Memory::new(true);
        let store = open_at(&memory, FAR, false).await;
        let first = claim();
        let last = Claim::queueing(name("job"), LONG);
        grant(&store, &first).await;
        refusal(&store, &last).await;
        store.release(&first, Duration::ZERO).await.unwrap();
        grant(&store, &last).await;
        if has_newcomer {
            refusal(&open_at(&memory, ROUND_TRIP, false).await, &Claim::queueing(name("job"), LONG)).await;
        }

        let started = Instant::now();
        store.release(&last, Duration::ZERO).await.unwrap();
        assert!(started.elapsed() < 2 * FAR, "it took {:?}; newcomer: {has_newcomer}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn slow_withdrawal_delays_neither_the_release_nor_the_next_waiter() {
    let memory = Memory::new(true);
    let store = open_at(&memory, FAR, false).await;
    let neighbour = open_at(&memory, ROUND_TRIP, false).await;
    let first = claim();
    let [second, impatient, next] = [(); 3].map(|()| Claim::queueing(name("job"), LONG));
    grant(&store, &first).await;
    refusal(&store, &second).await;
    refusal(&neighbour, &impatient).await;
    refusal(&store, &next).await;
    store.release(&first, Duration::ZERO).await.unwrap();
    grant(&store, &second).await;
    memory.state().planned_faults.push_back(WriteFault::Silent);
    let withdrawal = tokio::spawn(async move { neighbour.release(&impatient, Duration::ZERO).await });
    sleep(FAR).await;

    let started = Instant::now();
    store.release(&second, Duration::ZERO).await.unwrap();
    assert!(started.elapsed() < 2 * FAR, "the release took {:?}", started.elapsed());
    grant(&store, &next).await;
    assert!(!withdrawal.is_finished(), "the withdrawal was not slow");
}
