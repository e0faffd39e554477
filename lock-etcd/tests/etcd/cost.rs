//! The cost of a lock for the cluster.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::kit::ask_plainly;
use lock_core::{Attempt, Claim, Contention, LockName, LockStore, ReleaseOutcome};
use lock_etcd::EtcdStore;
use lock_testkit::{Etcd, bounded, equal, eventually};

use crate::fixture::{keys, locks_on, non_retrying_store, secs, shared_server, store, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn free_lock_costs_two_proposals_and_failed_try_at_most_one() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (non_retrying_store(etcd.endpoints()).await, non_retrying_store(etcd.endpoints()).await);
    let (ours, theirs) = (locks_on(&ours, secs(60)), locks_on(&theirs, secs(60)));
    // Opens the sessions.
    ours.lock("job").acquire().await.unwrap().release().await.unwrap();
    let held = theirs.lock("held").acquire().await.unwrap();

    let before = etcd.committed_proposals();
    for _ in 0..100 {
        ours.lock("job").acquire().await.unwrap().release().await.unwrap();
    }
    let cycles = etcd.committed_proposals() - before;
    assert_eq!(cycles, 200, "proposals for 100 cycles");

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
async fn lock_key_is_reused() {
    let (etcd, name) = (shared_server(), unique_name("again"));
    let locks = locks_on(&non_retrying_store(etcd.endpoints()).await, secs(60));
    let mut used = std::collections::HashSet::new();
    for _ in 0..20 {
        let guard = locks.lock(&name).acquire().await.unwrap();
        used.extend(keys(etcd, name.as_str()));
        guard.release().await.unwrap();
    }
    assert_eq!(used.len(), 1, "the key was not reused: {used:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn local_handover_takes_one_transaction() {
    let etcd = Etcd::start(1);
    let locks = locks_on(&non_retrying_store(etcd.endpoints()).await, secs(60));
    let mut spent = Vec::new();
    // The first rounds cost more, as does a round in which the idle watch was closed on a busy machine.
    while spent.len() < 20 && !spent.contains(&3) {
        let holder = locks.lock("job").acquire().await.unwrap();
        let before = etcd.transactions();
        let waiter = tokio::spawn(locks.lock("job").acquire());
        eventually("the waiter to queue", async || equal(keys(&etcd, "job").len(), 2)).await;
        holder.release().await.unwrap();
        bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
        spent.push(etcd.transactions() - before);
    }
    assert!(spent.contains(&3), "queueing, handover and release took {spent:?} transactions");
    assert!(spent.iter().all(|spent| *spent >= 3), "{spent:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn release_wakes_only_the_next_waiter_for_one_read() {
    let etcd = Etcd::start(1);
    let mut processes = Vec::new();
    for _ in 0..4 {
        processes.push(locks_on(&non_retrying_store(etcd.endpoints()).await, secs(60)));
    }
    let mut spent = Vec::new();
    // On a busy machine, a waiter may also poll.
    while spent.len() < 20 && !spent.contains(&2) {
        let holder = processes[0].lock("job").acquire().await.unwrap();
        let mut waiters = Vec::new();
        for (process, places) in processes[1..].iter().zip(2..) {
            waiters.push(tokio::spawn(process.lock("job").acquire()));
            eventually("the waiter to queue", async || equal(keys(&etcd, "job").len(), places)).await;
        }
        let before = etcd.transactions();
        holder.release().await.unwrap();
        let next = bounded("the waiter's grant", waiters.remove(0)).await.unwrap().unwrap();
        spent.push(etcd.transactions() - before);
        next.release().await.unwrap();
        for waiter in waiters {
            bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
        }
    }
    assert!(spent.contains(&2), "a release and a read took {spent:?} transactions");
}

#[tokio::test(flavor = "multi_thread")]
async fn next_candidate_leads_after_one_transaction() {
    let etcd = Etcd::start(1);
    let mut processes = Vec::new();
    for _ in 0..3 {
        processes.push(locks_on(&non_retrying_store(etcd.endpoints()).await, secs(60)));
    }
    let campaign = |process: usize| {
        let election = processes[process].election("job");
        tokio::spawn(async move { election.campaign("value").await })
    };
    let mut spent = Vec::new();
    // On a busy machine, a candidate may also poll.
    while spent.len() < 20 && !spent.contains(&2) {
        let leader = processes[0].election("job").campaign("value").await.unwrap();
        let quitter = campaign(1);
        eventually("the first candidate to queue", async || equal(keys(&etcd, "job").len(), 2)).await;
        let next = campaign(2);
        eventually("the second candidate to queue", async || equal(keys(&etcd, "job").len(), 3)).await;
        // Its predecessor's deletion wakes the last candidate, although the leader is still there.
        let before = etcd.transactions();
        quitter.abort();
        eventually("the wasted attempt", async || etcd.transactions() >= before + 4).await;
        let shown = processes[0].election("job").leader().await.unwrap().unwrap();
        assert_eq!((shown.holder, shown.token.as_ref()), (Some(leader.holder()), leader.token_if_any()));
        assert!(!next.is_finished(), "two candidates lead");

        let before = etcd.transactions();
        let earlier = leader.token_if_any().unwrap().clone();
        leader.resign().await.unwrap();
        let next = bounded("the next leader", next).await.unwrap().unwrap();
        spent.push(etcd.transactions() - before);
        let shown = processes[0].election("job").leader().await.unwrap().unwrap();
        assert_eq!(shown.token.as_ref(), next.token_if_any());
        assert!(shown.token.unwrap() > earlier);
        next.resign().await.unwrap();
    }
    assert!(spent.contains(&2), "a resignation and the next election took {spent:?} transactions");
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
        // If the watch ends, the request is simply repeated.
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
async fn release_in_a_long_queue_does_not_notify_every_process() {
    const PROCESSES: usize = 16;
    let (etcd, name) = (Etcd::start(1), LockName::new("job").unwrap());
    let mut store = non_retrying_store(etcd.endpoints()).await;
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
        queue.push_back(join(non_retrying_store(etcd.endpoints()).await).await);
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
async fn distant_waiters_wake_when_their_predecessors_change() {
    let (etcd, name) = (shared_server(), unique_name("far-back"));
    let (ours, theirs) = (non_retrying_store(etcd.endpoints()).await, non_retrying_store(etcd.endpoints()).await);
    let holder = Claim::queueing(name.clone(), secs(60));
    assert!(matches!(theirs.request(&holder).await.unwrap(), Attempt::Granted(_)));
    let (mut others, mut waiters) = (Vec::new(), Vec::new());
    // Each of our waiters is behind four claims of another process.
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

/// Returns the claim of a holder, and those of 150 waiters behind it.
async fn long_queue(store: &EtcdStore, name: &LockName) -> (Claim, Vec<Claim>) {
    let holder = Claim::queueing(name.clone(), secs(60));
    assert!(matches!(store.request(&holder).await.unwrap(), Attempt::Granted(_)));
    let waiters = join_all((0..150).map(async |_| enqueue(store, name).await.0)).await;
    (holder, waiters)
}

#[tokio::test(flavor = "multi_thread")]
async fn distant_waiter_polls_with_one_read_after_a_lost_reply() {
    let (etcd, name) = (Etcd::start(1), LockName::new("job").unwrap());
    let (ours, theirs) = (store(etcd.proxy_endpoints()).await, non_retrying_store(etcd.endpoints()).await);
    let _queue = long_queue(&theirs, &name).await;
    // Opens the session.
    let _first = enqueue(&ours, &name).await;

    let claim = Claim::queueing(name.clone(), secs(60));
    let queued = keys(&etcd, "job").len();
    etcd.member(0).proxy().lose_replies();
    eventually("an unanswered request to create the key", async || {
        ours.request(&claim).await.unwrap_err();
        equal(keys(&etcd, "job").len(), queued + 1)
    })
    .await;
    etcd.member(0).proxy().forward();
    eventually("a request to find the key", async || equal(ours.request(&claim).await.is_ok(), true)).await;

    let mut spent = Vec::new();
    for _ in 0..9 {
        let before = etcd.transactions();
        assert!(matches!(ours.request(&claim).await.unwrap(), Attempt::Held(_)));
        spent.push(etcd.transactions() - before);
    }
    // The median leaves out the reads of a renewal.
    spent.sort_unstable();
    assert_eq!(spent[4], 1, "transactions of each poll: {spent:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_for_one_name_leave_room_for_other_requests() {
    let (etcd, name) = (Etcd::start(1), LockName::new("job").unwrap());
    let store = non_retrying_store(etcd.proxy_endpoints()).await;
    let (_holder, waiters) = long_queue(&store, &name).await;
    let other = Claim::queueing(LockName::new("other").unwrap(), secs(60));

    etcd.member(0).proxy().hold_replies();
    let requests = join_all(waiters.iter().chain([&other]).map(|claim| store.request(claim)));
    let (answers, ()) = tokio::join!(tokio::task::coop::unconstrained(requests), async {
        eventually("the other name's request to arrive", async || equal(keys(&etcd, "other").len(), 1)).await;
        etcd.member(0).proxy().forward();
    });
    for answer in answers {
        answer.unwrap();
    }
}
