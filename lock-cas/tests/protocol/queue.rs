//! The queue's cost, limits and recovery, which the conformance suite cannot observe.

use std::time::Duration;

use lock_conformance::steps::{grant, grant_eventually, name};
use lock_core::{Attempt, Claim, Contention, Holder, LockName, LockStore, Locks, Share, Space};
use lock_testkit::{bounded, eventually};
use tokio::task::JoinSet;

use crate::memory::Memory;
use crate::protocol::{LONG, claim, refusal};

/// A name whose tickets last long enough for a slow machine.
fn long_entry_name() -> LockName {
    name(Contention::LONG_ENTRY_MARKER)
}

/// Takes the lock, and queues this many waiters behind it.
async fn fill(store: &dyn LockStore, name: &LockName, waiters: usize) -> (Claim, Vec<Claim>) {
    let holder = Claim::new(name.clone(), LONG);
    grant(store, &holder).await;
    let waiters: Vec<_> = (0..waiters).map(|_| Claim::queueing(name.clone(), LONG)).collect();
    for waiter in &waiters {
        refusal(store, waiter).await;
    }
    (holder, waiters)
}

async fn queued(store: &dyn LockStore, name: &LockName) -> Vec<Holder> {
    store.waiters(name, Space::Locks).await.unwrap().iter().filter_map(|by| by.holder).collect()
}

fn holders(claims: &[Claim]) -> Vec<Holder> {
    claims.iter().map(Claim::holder).collect()
}

#[tokio::test]
async fn polls_only_read() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let (_, waiters) = fill(&store, &name("job"), 5).await;
    memory.state().clock_step = LONG / 2;
    let writes = memory.state().writes;
    for waiter in &waiters {
        refusal(&store, waiter).await;
    }
    assert_eq!(memory.state().writes, writes);
    assert_eq!(queued(&store, &name("job")).await, holders(&waiters));
}

#[tokio::test]
async fn excess_waiters_write_nothing_until_there_is_room() {
    let (memory, job) = (Memory::new(true), long_entry_name());
    let store = memory.open().await.unwrap();
    let (_, waiters) = fill(&store, &job, 128).await;
    let (late, writes) = (Claim::queueing(job.clone(), LONG), memory.state().writes);
    refusal(&store, &late).await;
    assert_eq!(memory.state().writes, writes);
    store.release(&waiters[0], Duration::ZERO).await.unwrap();
    refusal(&store, &late).await;
    assert_eq!(queued(&store, &job).await.last(), Some(&late.holder()));
}

#[tokio::test]
async fn waiters_restore_a_deleted_queue() {
    let (memory, job) = (Memory::new(true), name("job"));
    let store = memory.open().await.unwrap();
    let (_, waiters) = fill(&store, &job, 4).await;
    memory.state().records.remove("lh-queue.job").unwrap();
    for waiter in waiters.iter().rev() {
        refusal(&store, waiter).await;
    }
    assert_eq!(queued(&store, &job).await, holders(&waiters));
}

#[tokio::test]
async fn roll_call_removes_all_dead_waiters_and_keeps_the_order() {
    let (memory, job) = (Memory::new(true), long_entry_name());
    let store = memory.open().await.unwrap();
    let (holder, waiters) = fill(&store, &job, 20).await;
    store.release(&holder, Duration::ZERO).await.unwrap();
    let alive = [waiters[7].clone(), waiters[8].clone(), waiters[19].clone()];
    // A try calls the first waiter. When that call has lapsed, the others are called.
    refusal(&store, &Claim::new(job.clone(), LONG)).await;
    memory.state().clock_step = Duration::from_secs(61);
    for waiter in alive.iter().rev() {
        refusal(&store, waiter).await;
    }
    memory.state().clock_step = Duration::from_secs(125);
    refusal(&store, &alive[2]).await;
    assert_eq!(queued(&store, &job).await, holders(&alive));
    grant(&store, &alive[0]).await;
}

#[tokio::test]
async fn single_try_passes_long_dead_holder_and_waiters() {
    let memory = Memory::new(true);
    fill(&memory.open().await.unwrap(), &name("job"), 5).await;
    memory.state().clock_step = LONG * 2;
    grant(&memory.open().await.unwrap(), &claim()).await;
}

#[tokio::test]
async fn tries_pass_dead_waiters_without_a_clock() {
    let store = Memory::new(false).open().await.unwrap();
    let (holder, _) = fill(&store, &name("job"), 3).await;
    store.release(&holder, Duration::ZERO).await.unwrap();
    grant_eventually(&store, &claim()).await;
}

#[tokio::test]
async fn writer_keeps_readers_out_while_it_answers_their_calls() {
    let (memory, job) = (Memory::new(true), name("job"));
    let store = memory.open().await.unwrap();
    let reader = || Claim::new(job.clone(), LONG * 100).with_share(Share::Read);
    let writer = Claim::queueing(job.clone(), LONG).with_share(Share::Write);
    grant(&store, &reader()).await;
    for step in 0..6 {
        refusal(&store, &writer).await;
        memory.state().clock_step = LONG / 2 * (step + 1);
        assert!(refusal(&store, &reader()).await.by.waiting);
    }
    memory.state().clock_step += Duration::from_secs(10);
    assert!(matches!(store.request(&reader()).await.unwrap(), Attempt::Granted(_)));
}

#[tokio::test(start_paused = true)]
async fn writer_that_answers_at_once_is_called_rarely() {
    let (memory, job) = (Memory::new(true), name("job"));
    let store = memory.open().await.unwrap();
    grant(&store, &claim().with_share(Share::Read)).await;
    let writer = Claim::queueing(job.clone(), LONG);
    let reader = Claim::queueing(job, LONG).with_share(Share::Read);
    memory.state().writes = 0;
    for _ in 0..100 {
        refusal(&store, &writer).await;
        refusal(&store, &reader).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let writes = memory.state().writes;
    assert!(writes <= 16, "{writes} writes in 10 s");
}

#[tokio::test(start_paused = true)]
async fn dead_first_waiter_lapses_although_others_take_its_turn() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    // It may use only the holders' record, so it sees no waiter.
    let restricted = memory.restricted().open().await.unwrap();
    let [dead, alive] = [(); 2].map(|()| Claim::queueing(name("job"), LONG));
    let mut holder = claim();
    grant(&restricted, &holder).await;
    refusal(&store, &dead).await;
    for _ in 0..6 {
        refusal(&store, &alive).await;
        restricted.release(&holder, Duration::ZERO).await.unwrap();
        holder = claim();
        grant(&restricted, &holder).await;
        tokio::time::sleep(Contention::ENTRY_TTL / 2).await;
    }
    assert_eq!(queued(&store, &name("job")).await, [alive.holder()]);
}

#[tokio::test(start_paused = true)]
async fn waiter_without_access_to_the_queue_takes_a_released_lock() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let (holder, _) = fill(&store, &name("job"), 0).await;
    let lock = Locks::new(memory.restricted().open().await.unwrap()).lock("job");
    let waiter = tokio::spawn(lock.wait(Duration::from_secs(5)).acquire());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(!waiter.is_finished());
    store.release(&holder, Duration::ZERO).await.unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn grant_writes_only_the_holders_record() {
    let (memory, job) = (Memory::new(true), name("job"));
    let store = memory.open().await.unwrap();
    let (holder, waiters) = fill(&store, &job, 2).await;
    store.release(&holder, Duration::ZERO).await.unwrap();
    for waiter in &waiters {
        let version = memory.state().records["lh-queue.job"].0;
        grant(&store, waiter).await;
        assert_eq!(memory.state().records["lh-queue.job"].0, version);
        store.release(waiter, Duration::ZERO).await.unwrap();
    }
    assert_eq!(queued(&store, &job).await, []);
}

#[tokio::test(start_paused = true)]
async fn waiter_notices_a_release_that_shared_a_write_with_its_request() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let (holder, _) = fill(&store, &name("job"), 0).await;
    let waiter = Claim::queueing(name("job"), LONG);
    let (held, released) = tokio::join!(refusal(&store, &waiter), store.release(&holder, Duration::ZERO));
    released.unwrap();
    let hint = tokio::time::timeout(Duration::from_secs(1), store.wait(&waiter, &held)).await;
    hint.expect("the waiter is watching a free name").unwrap();
    grant(&store, &waiter).await;
}

#[tokio::test(start_paused = true)]
async fn damaged_queue_record_fails_requests_but_not_a_release() {
    let (memory, job) = (Memory::new(true), name("job"));
    let store = memory.open().await.unwrap();
    let (holder, _) = fill(&store, &job, 1).await;
    memory.state().records.get_mut("lh-queue.job").unwrap().1 = "junk".to_owned();
    let other = claim();
    let (requested, released) = tokio::join!(store.request(&other), store.release(&holder, Duration::ZERO));
    assert!(requested.unwrap_err().to_string().contains("lh-queue.job is damaged"));
    released.unwrap();
}

#[tokio::test(start_paused = true)]
async fn arrivals_back_off_instead_of_flooding_the_record() {
    const ARRIVALS: usize = 64;
    let (memory, job) = (Memory::new(false), long_entry_name());
    let (store, mut handles) = (memory.open().await.unwrap(), Vec::new());
    fill(&store, &job, 0).await;
    for _ in 0..ARRIVALS {
        handles.push(Locks::builder(memory.open().await.unwrap()).ttl(LONG).build());
    }
    memory.state().latency = Duration::from_millis(10);
    let writes = memory.state().writes;
    let mut waiters: JoinSet<_> = handles.iter().map(|locks| locks.lock(&job).acquire()).collect();
    eventually("every ticket", async || queued(&store, &job).await.len() == ARRIVALS).await;
    // Retrying at once would take about ARRIVALS * ARRIVALS / 2 writes.
    let writes = memory.state().writes - writes;
    assert!(writes < ARRIVALS * 10, "{writes} writes");
    bounded("the end of the waiters", waiters.shutdown()).await;
}
