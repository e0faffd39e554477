//! Waiters far back in a queue, which stop listening while it moves quickly.
//!
//! These tests need a fast machine. `protocol/departure.rs` tests the rule itself in paused time.

use std::time::{Duration, Instant};

use lock_core::{Attempt, Claim, Contention, LockStore};
use lock_testkit::{Inconclusive, bounded, conclude_async, equal, eventually};
use tokio::time::{sleep, timeout};

use crate::fixture::{LONG_TTL, Table, grant, name};

const AHEAD: usize = 100;
/// A waiter pauses if most departures take under 47 ms. The rest is a margin for their notifications.
const SLOWEST_DEPARTURE: Duration = Duration::from_millis(35);

/// The number of the table's connections whose last statement was `unlisten`.
fn paused_connections(table: &Table) -> String {
    let of_table = format!("application_name = 'leasehold {}'", table.name);
    table.server.psql(&format!("select count(*) from pg_stat_activity where {of_table} and query like 'unlisten%'"))
}

async fn refusal(store: &dyn LockStore, claim: &Claim) -> Contention {
    let Attempt::Held(held) = store.request(claim).await.unwrap() else { panic!("a held lock was granted") };
    held
}

/// Holds a lock, and queues waiters for it. Returns the holder, and then the waiters.
async fn long_queue(store: &dyn LockStore) -> Vec<Claim> {
    let job = name(Contention::LONG_ENTRY_MARKER);
    let mut claims = vec![Claim::new(job.clone(), LONG_TTL)];
    grant(store, &claims[0]).await;
    for _ in 0..AHEAD {
        let claim = Claim::queueing(job.clone(), LONG_TTL);
        refusal(store, &claim).await;
        claims.push(claim);
    }
    claims
}

/// Queues a claim whose store listens.
async fn enqueue_listening(store: &dyn LockStore) -> (Claim, Contention) {
    let claim = Claim::queueing(name(Contention::LONG_ENTRY_MARKER), LONG_TTL);
    // The store's first wait only opens the listening connection.
    let held = refusal(store, &claim).await;
    store.wait(&claim, &held).await.unwrap();
    let held = refusal(store, &claim).await;
    (claim, held)
}

/// Lets ten waiters at the front give up, at a pace that a distant waiter can time.
async fn move_queue(store: &dyn LockStore, claims: &mut Vec<Claim>) -> Result<(), Inconclusive> {
    let mut intervals = Vec::new();
    for claim in claims.drain(1..=10) {
        let started = Instant::now();
        store.release(&claim, Duration::ZERO).await.unwrap();
        sleep(Duration::from_millis(5)).await;
        intervals.push(started.elapsed());
    }
    // The waiter takes the median of five intervals, so two may be long.
    if intervals.iter().filter(|interval| **interval > SLOWEST_DEPARTURE).count() > 2 {
        return Err(Inconclusive(format!("the queue moved too slowly for a pause: {intervals:?}")));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn distant_waiter_stops_listening_and_is_notified_again_later() {
    conclude_async(pause_and_resume).await;
}

async fn pause_and_resume() -> Result<(), Inconclusive> {
    let table = Table::new().await;
    let (theirs, ours) = (table.open().await, table.open().await);
    let mut claims = long_queue(&*theirs).await;
    let (waiter, held) = enqueue_listening(&*ours).await;

    // The wait is not polled once the queue has moved, so the connection stays paused.
    let mut waiting = ours.wait(&waiter, &held);
    tokio::select! {
        ended = &mut waiting => {
            ended.unwrap();
            return Err(Inconclusive("the pause ended before the queue had moved".to_owned()));
        }
        moved = move_queue(&*theirs, &mut claims) => moved?,
    }
    eventually("the pause", async || equal(paused_connections(&table), "1")).await;
    drop(waiting);

    // A dropped wait leaves the connection paused, and the next one resumes.
    let predecessor = claims.pop().unwrap();
    let held = refusal(&*ours, &waiter).await;
    bounded("the wait that resumes", ours.wait(&waiter, &held)).await.unwrap();
    let held = refusal(&*ours, &waiter).await;
    let mut waiting = ours.wait(&waiter, &held);
    assert!(timeout(Duration::from_millis(200), &mut waiting).await.is_err(), "woken without a departure");
    theirs.release(&predecessor, Duration::ZERO).await.unwrap();
    bounded("the notification", waiting).await.unwrap();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn distant_waiter_does_not_silence_a_waiter_for_another_lock() {
    conclude_async(wait_for_two_locks).await;
}

async fn wait_for_two_locks() -> Result<(), Inconclusive> {
    let table = Table::new().await;
    let (theirs, ours) = (table.open().await, table.open().await);
    let mut claims = long_queue(&*theirs).await;
    let (distant, distant_held) = enqueue_listening(&*ours).await;
    let (holder, near) = (Claim::new(name("other"), LONG_TTL), Claim::queueing(name("other"), LONG_TTL));
    grant(&*theirs, &holder).await;
    let near_held = refusal(&*ours, &near).await;

    let release = async {
        move_queue(&*theirs, &mut claims).await?;
        theirs.release(&holder, Duration::ZERO).await.unwrap();
        std::future::pending::<Result<(), Inconclusive>>().await
    };
    tokio::select! {
        woken = bounded("the notification", ours.wait(&near, &near_held)) => woken.unwrap(),
        ended = ours.wait(&distant, &distant_held) => panic!("the distant waiter paused: {ended:?}"),
        moved = release => moved?,
    }
    Ok(())
}
