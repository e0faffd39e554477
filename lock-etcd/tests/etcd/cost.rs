//! The cost of a lock for the cluster.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::ask_plainly;
use lock_core::{Attempt, Claim, Contention, LockName, LockStore, ReleaseOutcome};
use lock_etcd::EtcdStore;
use lock_testkit::{Etcd, bounded, equal, eventually};

use crate::fixture::{keys, locks_on, patient_store, secs, shared_server, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_is_free_costs_two_proposals_and_a_try_for_a_held_one_costs_none() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (patient_store(etcd.endpoints()).await, patient_store(etcd.endpoints()).await);
    let (ours, theirs) = (locks_on(&ours, secs(60)), locks_on(&theirs, secs(60)));
    // Opens the sessions.
    ours.lock("job").acquire().await.unwrap().release().await.unwrap();
    let held = theirs.lock("held").acquire().await.unwrap();

    let before = etcd.committed_proposals();
    for _ in 0..100 {
        ours.lock("job").acquire().await.unwrap().release().await.unwrap();
    }
    let cycles = etcd.committed_proposals() - before;
    assert_eq!(cycles, 200, "100 cycles");

    let before = etcd.committed_proposals();
    for _ in 0..50 {
        assert!(ours.lock("held").try_acquire().await.unwrap().is_none());
    }
    let tries = etcd.committed_proposals() - before;
    // A transaction that may write is proposed, although it then writes nothing.
    assert!(tries <= 50, "{tries} proposals by 50 tries");
    held.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_used_again_and_again() {
    let (etcd, name) = (shared_server(), unique_name("again"));
    let locks = locks_on(&patient_store(etcd.endpoints()).await, secs(60));
    let mut used = std::collections::HashSet::new();
    for _ in 0..20 {
        let guard = locks.lock(&name).acquire().await.unwrap();
        used.extend(keys(etcd, name.as_str()));
        guard.release().await.unwrap();
    }
    assert_eq!(used.len(), 1, "etcd looks at every key that ever was: {used:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hand_over_within_one_process_is_one_step() {
    let etcd = Etcd::start(1);
    let locks = locks_on(&patient_store(etcd.endpoints()).await, secs(60));
    let mut spent = Vec::new();
    // The first rounds cost more, and so does a round in which a busy machine has closed the idle
    // watch.
    while spent.len() < 20 && !spent.contains(&3) {
        let holder = locks.lock("job").acquire().await.unwrap();
        let before = etcd.transactions();
        let waiter = tokio::spawn(locks.lock("job").acquire());
        eventually("its place", async || equal(keys(&etcd, "job").len(), 2)).await;
        holder.release().await.unwrap();
        bounded("its turn", waiter).await.unwrap().unwrap().release().await.unwrap();
        spent.push(etcd.transactions() - before);
    }
    assert!(spent.contains(&3), "taking a place, the hand-over, and a release took {spent:?} transactions");
    assert!(spent.iter().all(|spent| *spent >= 3), "{spent:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_wakes_the_next_in_the_queue_alone_and_costs_it_one_look() {
    let etcd = Etcd::start(1);
    let mut programs = Vec::new();
    for _ in 0..4 {
        programs.push(locks_on(&patient_store(etcd.endpoints()).await, secs(60)));
    }
    let mut spent = Vec::new();
    // On a busy machine somebody may look because much time has passed.
    while spent.len() < 20 && !spent.contains(&2) {
        let holder = programs[0].lock("job").acquire().await.unwrap();
        let mut waiters = Vec::new();
        for (program, places) in programs[1..].iter().zip(2..) {
            waiters.push(tokio::spawn(program.lock("job").acquire()));
            eventually("its place", async || equal(keys(&etcd, "job").len(), places)).await;
        }
        let before = etcd.transactions();
        holder.release().await.unwrap();
        let next = bounded("its turn", waiters.remove(0)).await.unwrap().unwrap();
        spent.push(etcd.transactions() - before);
        next.release().await.unwrap();
        for waiter in waiters {
            bounded("its turn", waiter).await.unwrap().unwrap().release().await.unwrap();
        }
    }
    assert!(spent.contains(&2), "a release and a look took {spent:?} transactions");
}

/// Requests a held lock, and returns the queued claim with what it waits on.
async fn enqueue(store: &EtcdStore, name: &LockName) -> (Claim, Contention) {
    let claim = Claim::queueing(name.clone(), secs(60));
    let Attempt::Held(held) = store.request(&claim).await.unwrap() else { panic!("the lock was free") };
    (claim, held)
}

/// Waits until a queued claim is granted. Unlike an acquire, this never polls, so a lost wake-up fails the test.
async fn take_turn(store: &EtcdStore, claim: &Claim, mut held: Contention) {
    loop {
        // A watch that ends only calls for another request.
        drop(bounded("a wake-up", store.wait(claim, &held)).await);
        match store.request(claim).await.unwrap() {
            Attempt::Held(again) => held = again,
            Attempt::Granted(_) => return,
        }
    }
}

async fn watch_events(etcd: &Etcd) -> usize {
    let metrics = ask_plainly(&etcd.endpoints()[0], "GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
    let count = metrics.lines().find_map(|line| line.strip_prefix("etcd_debugging_mvcc_events_total "));
    count.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_in_a_long_queue_is_not_sent_to_every_process() {
    const PROCESSES: usize = 16;
    let (etcd, name) = (Etcd::start(1), LockName::new("job").unwrap());
    let mut store = patient_store(etcd.endpoints()).await;
    let mut holder = Claim::queueing(name.clone(), secs(60));
    assert!(matches!(store.request(&holder).await.unwrap(), Attempt::Granted(_)));
    #[allow(clippy::async_yields_async, reason = "the caller awaits the task later")]
    let join = async |store: Arc<EtcdStore>| {
        let (claim, held) = enqueue(&store, &name).await;
        tokio::spawn(async move {
            take_turn(&store, &claim, held).await;
            (store, claim)
        })
    };
    let mut queue = VecDeque::new();
    for _ in 1..PROCESSES {
        queue.push_back(join(patient_store(etcd.endpoints()).await).await);
    }
    let mut events = Vec::new();
    for _ in 0..4 {
        let (before, transactions) = (watch_events(&etcd).await, etcd.transactions());
        for _ in 0..PROCESSES {
            store.release(&holder, Duration::ZERO).await.unwrap();
            // Frees the key for reuse.
            drop(holder);
            queue.push_back(join(store).await);
            (store, holder) = queue.pop_front().unwrap().await.unwrap();
        }
        events.push(watch_events(&etcd).await - before);
        println!("{PROCESSES} handovers: {events:?} events, {} transactions", etcd.transactions() - transactions);
    }
    // The first rounds are not typical: the queue was short when the first processes joined it.
    assert!(events[3] <= 4 * PROCESSES, "events in each round of {PROCESSES} handovers: {events:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_far_back_are_woken_when_their_predecessors_change() {
    let (etcd, name) = (shared_server(), unique_name("far-back"));
    let (ours, theirs) = (patient_store(etcd.endpoints()).await, patient_store(etcd.endpoints()).await);
    let holder = Claim::queueing(name.clone(), secs(60));
    assert!(matches!(theirs.request(&holder).await.unwrap(), Attempt::Granted(_)));
    let (mut others, mut waiters) = (Vec::new(), Vec::new());
    // Each of our waiters stands behind four claims of another process.
    for _ in 0..2 {
        for _ in 0..4 {
            others.push(enqueue(&theirs, &name).await.0);
        }
        let (ours, (claim, held)) = (ours.clone(), enqueue(&ours, &name).await);
        waiters.push(tokio::spawn(async move {
            take_turn(&ours, &claim, held).await;
            ours.release(&claim, Duration::ZERO).await.unwrap()
        }));
    }
    for claim in others.iter().rev() {
        theirs.release(claim, Duration::ZERO).await.unwrap();
    }
    assert!(!waiters.iter().any(|waiter| waiter.is_finished()), "a waiter passed the holder");
    theirs.release(&holder, Duration::ZERO).await.unwrap();
    for waiter in waiters {
        assert_eq!(waiter.await.unwrap(), ReleaseOutcome::Held);
    }
}
