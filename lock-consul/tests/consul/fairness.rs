//! Waiters are served in order across handles, each of which stands for a process.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use lock_consul::ConsulStore;
use lock_core::{Attempt, Claim, Contention, LockName, LockStore as _, Result, Share, Space};
use lock_testkit::{WAIT_TIMEOUT, eventually, until};
use tokio::task::JoinSet;

use crate::fixture::{keys, locks, secs, shared_server, store, unique_name};
use crate::relay::Relay;

fn waiter(name: &LockName, permits: u32) -> Claim {
    Claim::queueing(name.clone(), secs(3600)).with_share(Share::Permit(permits.try_into().unwrap()))
}

pub(crate) async fn is_granted(store: &ConsulStore, claim: &Claim) -> bool {
    matches!(store.request(claim).await.unwrap(), Attempt::Granted(_))
}

pub(crate) fn entries(name: &LockName) -> Vec<String> {
    keys(shared_server().server(0), &format!("{name}/%25waiting/"))
}

#[tokio::test(flavor = "multi_thread")]
async fn smaller_limit_is_not_starved_by_larger_ones() -> Result<()> {
    let endpoints = shared_server().endpoints();
    let (busy, other) = (locks(endpoints.clone(), secs(60)).await, locks(endpoints, secs(60)).await);
    for limit in [1, 2] {
        let name = unique_name(Contention::LONG_ENTRY_MARKER);
        let (jobs, (waits, is_waiting)) = (busy.semaphore(&name, 4), std::sync::mpsc::channel());
        let mut running = vec![jobs.acquire().await?, jobs.acquire().await?];
        let smaller = tokio::spawn(other.semaphore(&name, limit).on_wait(move |_| _ = waits.send(())).acquire());
        is_waiting.recv().unwrap();
        while !smaller.is_finished() {
            // A job ends only after the next one has started or was refused.
            let job = jobs.try_acquire().await?;
            let is_queued = !other.waiters_in(Space::Permits, &name).await?.is_empty();
            let has_room = running.len() + 2 <= limit as usize;
            assert!(job.is_none() || !is_queued || has_room, "a job passed a waiter with the limit {limit}");
            running.extend(job);
            if !running.is_empty() {
                running.remove(0).release().await?;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let _permit = smaller.await.unwrap()?;
        assert!(running.len() < limit as usize);
        assert_eq!(entries(&name), [""; 0]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_waiter_is_passed_quickly_and_then_excluded() -> Result<()> {
    let (endpoints, name) = (shared_server().endpoints(), unique_name("paused"));
    let (paused, others) = (store(endpoints.clone()).await, locks(endpoints, secs(60)).await);
    let (semaphore, claim) = (others.semaphore(&name, 3), waiter(&name, 1));
    let first = semaphore.acquire().await?;
    let started = Instant::now();
    assert!(!is_granted(&paused, &claim).await);
    first.release().await?;
    let second = semaphore.wait(WAIT_TIMEOUT / 2).acquire().await?;
    assert!(started.elapsed() >= Contention::ENTRY_TTL / 2, "the waiter was passed at once");
    assert!(!is_granted(&paused, &claim).await);
    second.release().await?;
    assert!(is_granted(&paused, &claim).await);
    Ok(())
}

/// A lock and a permit that exclude everybody else.
const SHARES: [Share; 2] = [Share::Lock, Share::Permit(std::num::NonZeroU32::MIN)];

fn claim_of(name: &LockName, share: Share) -> Claim {
    Claim::new(name.clone(), secs(3600)).with_share(share)
}

fn waiter_of(name: &LockName, share: Share) -> Claim {
    Claim::queueing(name.clone(), secs(3600)).with_share(share)
}

/// Queues these claims behind a holder, which then releases.
async fn queue_behind_release(store: &ConsulStore, claims: &[Claim]) {
    let holder = claim_of(claims[0].name(), claims[0].share());
    assert!(is_granted(store, &holder).await);
    for claim in claims {
        assert!(!is_granted(store, claim).await);
    }
    store.release(&holder, Duration::ZERO).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_waiter_and_refused_try_leave_no_keys() -> Result<()> {
    let (ours, name) = (locks(shared_server().endpoints(), secs(60)).await, unique_name("leaving"));
    let _held = (ours.lock(&name).acquire().await?, ours.semaphore(&name, 1).acquire().await?);
    assert!(ours.lock(&name).try_acquire().await?.is_none() && ours.semaphore(&name, 1).try_acquire().await?.is_none());
    assert_eq!(entries(&name), [""; 0]);
    let waiting = (tokio::spawn(ours.lock(&name).acquire()), tokio::spawn(ours.semaphore(&name, 1).acquire()));
    until("two tickets and a flag", || (entries(&name).len() == 3).then_some(()));
    waiting.0.abort();
    waiting.1.abort();
    until("the removal of the queue", || entries(&name).is_empty().then_some(()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn single_try_passes_waiters_that_died_before_the_release() {
    let store = store(shared_server().endpoints()).await;
    for share in SHARES {
        let name = unique_name("dead");
        queue_behind_release(&store, &[(); 8].map(|()| waiter_of(&name, share))).await;
        // Nothing may read the queue until the entries have lapsed, so this cannot poll.
        tokio::time::sleep(Contention::ENTRY_TTL + Duration::from_millis(100)).await;
        assert!(is_granted(&store, &claim_of(&name, share)).await);
        assert_eq!(entries(&name), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn short_attempts_pass_an_uncalled_dead_waiter() {
    let (store, server) = (store(shared_server().endpoints()).await, shared_server().server(0));
    for new_claim in [claim_of, waiter_of] {
        let name = unique_name("uncalled");
        assert!(is_granted(&store, &claim_of(&name, Share::Lock)).await);
        assert!(!is_granted(&store, &waiter_of(&name, Share::Lock)).await);
        server.http("DELETE", &format!("/v1/kv/{name}"), "").unwrap();
        eventually("a grant", async || {
            let claim = new_claim(&name, Share::Lock);
            let is_granted = is_granted(&store, &claim).await;
            store.release(&claim, Duration::ZERO).await.unwrap();
            is_granted
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn swept_waiters_regain_their_positions() -> Result<()> {
    let store = store(shared_server().endpoints()).await;
    for share in SHARES {
        let name = unique_name("swept");
        let paused = [(); 2].map(|()| waiter_of(&name, share));
        queue_behind_release(&store, &paused).await;
        let (passing, late) = (waiter_of(&name, share), waiter_of(&name, share));
        eventually("a grant", async || is_granted(&store, &passing).await).await;
        assert!(store.waiters(&name, share.space()).await?.is_empty());
        for claim in [&late, &paused[1], &paused[0]] {
            assert!(!is_granted(&store, claim).await);
        }
        let order: Vec<_> = store.waiters(&name, share.space()).await?.iter().map(|by| by.holder).collect();
        assert_eq!(order, [&paused[0], &paused[1], &late].map(|claim| Some(claim.holder())));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_tickets_block_nobody_and_are_removed() {
    let (server, name) = (shared_server().server(0), unique_name("stale"));
    for (holder, at) in [(1, 1), (2, u64::MAX)] {
        let ticket = format!(r#"{{"holder":"{holder:032x}","host":"h","pid":7,"at":{at}}}"#);
        server.http("PUT", &format!("/v1/kv/{name}/%25waiting/lock/{holder:032x}"), &ticket).unwrap();
    }
    server.http("PUT", &format!("/v1/kv/{name}/%25waiting/lock/flag"), r#"{"at":1}"#).unwrap();
    assert_eq!(entries(&name).len(), 3);
    assert!(is_granted(&store(vec![server.endpoint()]).await, &claim_of(&name, Share::Lock)).await);
    assert_eq!(entries(&name), [""; 0]);
}

/// Counts the calls that concern a name with `counted` in it, and the transactions among them that may write.
fn counting_relay() -> (Relay, Arc<[AtomicUsize; 2]>) {
    let counts = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let counted = counts.clone();
    let relay = Relay::to(shared_server().server(0), move |request| {
        if request.body.contains("counted") || request.line.contains("counted") {
            counted[0].fetch_add(1, Ordering::SeqCst);
            counted[1].fetch_add(usize::from(request.line == "PUT /v1/txn"), Ordering::SeqCst);
        }
        request.forward()
    });
    (relay, counts)
}

#[tokio::test(flavor = "multi_thread")]
async fn free_lock_takes_one_call_and_polls_only_read() -> Result<()> {
    let (relay, counts) = counting_relay();
    let (store, [calls, writes]) = (store(vec![relay.endpoint]).await, &*counts);
    for (share, expected) in SHARES.into_iter().zip([1, 2]) {
        let name = unique_name("counted");
        let (holder, waiter) = (waiter_of(&name, share), waiter_of(&name, share));
        calls.store(0, Ordering::SeqCst);
        assert!(is_granted(&store, &holder).await);
        assert_eq!(calls.load(Ordering::SeqCst), expected);
        assert!(!is_granted(&store, &waiter).await);
        writes.store(0, Ordering::SeqCst);
        assert!(!is_granted(&store, &waiter).await);
        assert_eq!(writes.load(Ordering::SeqCst), 0);
    }
    Ok(())
}

/// Slow turns add one poll per second and waiter, so the bound is far above the usual figure, which is printed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn calls_per_grant_stay_low_with_many_processes() -> Result<()> {
    const ROUNDS: usize = 5;
    for processes in [16, 64] {
        let ((relay, counts), name) = (counting_relay(), unique_name("counted"));
        let mut handles = Vec::new();
        for _ in 0..processes {
            handles.push(locks(vec![relay.endpoint.clone()], secs(600)).await);
        }
        let (mut fleet, started) = (JoinSet::<Result<()>>::new(), Instant::now());
        for locks in handles {
            let name = name.clone();
            fleet.spawn(async move {
                for _ in 0..ROUNDS {
                    let guard = locks.lock(&name).acquire().await?;
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    guard.release().await?;
                }
                Ok(())
            });
        }
        fleet.join_all().await.into_iter().collect::<Result<()>>()?;
        let [calls, writes] =
            counts.each_ref().map(|it| it.load(Ordering::SeqCst) as f64 / (processes * ROUNDS) as f64);
        let round = started.elapsed().as_secs_f64() / ROUNDS as f64;
        println!(
            "{processes} processes: {calls:.1} calls per grant, {writes:.1} of them writes; {round:.2} s per round"
        );
        assert!(calls < 25.0 + round, "{calls} calls per grant, with rounds of {round} s");
    }
    Ok(())
}
