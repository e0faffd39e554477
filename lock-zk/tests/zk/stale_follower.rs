//! A partitioned follower keeps answering its clients for a while. No guard may rely on those answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use lock_core::{Attempt, Claim, Clock, Fence, FencingToken, LockGuard, LockName, LockStore, Locks, RunStore, Share};
use lock_testkit::{Proxy, Server as _, ZooKeeper, bounded, until};
use tokio::sync::oneshot;
use tokio::time::timeout;
use zookeeper_client::Client;

use crate::fixture::{client, locks, nodes, secs, through, unique_name};
use crate::rivals::{LONG_TICK, enqueue, hold, patient_store};

/// The number of partitions: `LEASEHOLD_CUTS`, or three.
fn cuts() -> u32 {
    std::env::var("LEASEHOLD_CUTS").ok().and_then(|cuts| cuts.parse().ok()).unwrap_or(3)
}

const TTL: Duration = secs(2);

/// Polls the holder's node on the follower, like a client that treats any reply as proof of its lease. Signals `begun`
/// after the first read, and returns the times of the replies that still had the node.
async fn plain_reads(
    follower: String,
    node: String,
    begun: oneshot::Sender<()>,
    over: Arc<AtomicBool>,
) -> Vec<Instant> {
    let client = Client::connector().with_session_timeout(secs(60)).connect(&follower).await.unwrap();
    assert!(client.check_stat(&node).await.unwrap().is_some());
    begun.send(()).unwrap();
    let mut answered = Vec::new();
    while !over.load(Ordering::Relaxed) {
        let read = timeout(Duration::from_millis(200), client.check_stat(&node)).await;
        if matches!(read, Ok(Ok(Some(_)))) {
            answered.push(Instant::now());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    answered
}

/// Acquires, with retries during elections.
async fn acquire(locks: Locks, name: LockName) -> LockGuard {
    loop {
        match locks.lock(&name).acquire().await {
            Ok(guard) => return guard,
            Err(error) => assert!(error.is_retryable(), "{error:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn stale_follower_keeps_no_guard_valid_past_the_next_grant() {
    let zookeeper = Arc::new(ZooKeeper::start_linked(3));
    let (mut stale_reads, mut caught) = (0, 0);
    for cut in 0..cuts() {
        let name = LockName::new(format!("job-{cut}")).unwrap();
        let (leader, endpoints) = (zookeeper.leader(), zookeeper.endpoints());
        let follower = (leader + 1 + cut as usize % 2) % 3;
        // This holder is connected to the follower that will be cut off.
        let theirs = locks(vec![endpoints[follower].clone()], TTL).await;
        let others = endpoints.iter().enumerate().filter(|(i, _)| *i != follower).map(|(_, e)| e.clone()).collect();
        let next = locks(others, TTL).await;
        let holder = bounded("an acquire", acquire(theirs, name.clone())).await;
        let old: FencingToken = holder.token_if_any().cloned().unwrap();
        let node = nodes(&client(&zookeeper).await, name.as_str()).await.remove(0);
        let over = Arc::new(AtomicBool::new(false));
        let (begun, reads) = oneshot::channel();
        let plain = tokio::spawn(plain_reads(endpoints[follower].clone(), node, begun, over.clone()));
        bounded("the first read", reads).await.unwrap();
        let waiter = tokio::spawn(acquire(next, name.clone()));
        // Vary the renewal phase between partitions.
        tokio::time::sleep(Duration::from_millis(500 + u64::from(cut) * 370 % 1_000)).await;
        zookeeper.isolate(follower);

        let granted = bounded("the next grant", waiter).await.unwrap();
        let at = Instant::now();
        assert!(!holder.is_valid(), "cut {cut}: valid for {:?} past the next grant", holder.remaining());
        // The follower stops serving after its sync limit.
        tokio::time::sleep(ZooKeeper::TICK).await;
        over.store(true, Ordering::Relaxed);
        let answered = bounded("the plain client's reads", plain).await.unwrap();
        let past = answered.iter().filter(|answer| **answer > at).count();
        stale_reads += past;
        // A naive client would consider its lease valid for a TTL from the last reply, or at least from its request.
        caught += u32::from(answered.last().is_some_and(|last| *last + TTL - Duration::from_millis(200) > at));

        // A late write is still fenced.
        let resource = Fence::in_memory();
        drop(resource.enter(&name, granted.token_if_any().unwrap()).await.unwrap());
        assert!(resource.enter(&name, &old).await.is_err());
        // The answer may be lost during the election; then its effect is unknown.
        let released = granted.release().await;
        assert!(released.as_ref().err().is_none_or(|error| error.may_have_taken_effect()), "{released:?}");
        drop(holder);
        zookeeper.rejoin(follower);
        let healed = zookeeper.clone();
        let all = move || until("all servers", || healed.is_healthy().then_some(()));
        tokio::task::spawn_blocking(all).await.unwrap();
    }
    let cuts = cuts();
    println!("{cuts} cuts: {stale_reads} reads answered past the next grant; a naive client was wrong in {caught}");
    assert!(caught > 0, "no cut misled a naive client, so this test proves nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_follower_hides_no_run_release_or_minimum_hold() {
    /// A correct call waits for the partition to end. One that trusts the follower returns at once.
    const PATIENCE: Duration = secs(2);
    let zookeeper = ZooKeeper::start_linked(3);
    let leader = zookeeper.leader();
    let follower = (leader + 1) % 3;
    let connect = async |endpoints| patient_store(endpoints, LONG_TICK, &Clock::system()).await;
    let current = connect(vec![zookeeper.server(leader).endpoint()]).await;
    let name = unique_name("job");
    let holder = hold(&current, &name, Share::Lock).await;

    // A waiting call blocks its session, so each has its own store.
    let proxy = Proxy::to(zookeeper.ports()[follower]);
    let for_runs = connect(through(&proxy)).await;
    let for_fence = connect(through(&proxy)).await;
    let for_waiter = connect(through(&proxy)).await;
    // This store keeps reading at the follower, but its session for another TTL is at the leader.
    proxy.retarget_new(zookeeper.ports()[leader]);
    let waiter = Claim::queueing(name.clone(), secs(60));
    // Another vacancy makes it read the servers' time now, which takes a write.
    let other = hold(&current, &unique_name("other"), Share::Lock).await;
    current.release(&other, secs(600)).await.unwrap();
    enqueue(&for_waiter, other.name(), Share::Lock).await;

    zookeeper.isolate(follower);
    assert!(current.replace_runs(&name, Some(&holder), None, Some("ran")).await.unwrap());
    current.release(&holder, secs(600)).await.unwrap();
    let (runs, condition, attempt) = tokio::join!(
        timeout(PATIENCE, for_runs.read_runs(&name)),
        timeout(PATIENCE, for_fence.fence_condition(&name, holder.holder())),
        timeout(PATIENCE, for_waiter.request(&waiter)),
    );
    assert!(!matches!(runs, Ok(Ok(None))), "a recorded run was not read");
    assert!(!matches!(condition, Ok(Ok(Some(_)))), "a released lock was shown as held");
    assert!(!matches!(attempt, Ok(Ok(Attempt::Granted(_)))), "granted during a minimum hold");
}
