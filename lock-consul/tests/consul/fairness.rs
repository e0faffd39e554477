//! Waiters for permits are served in order across handles, each of which stands for a process.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use lock_consul::ConsulStore;
use lock_core::{Attempt, Claim, LockName, LockStore as _, Result, Share};
use lock_testkit::{Inconclusive, WAIT_TIMEOUT, conclude_async, until};

use crate::fixture::{keys, locks, secs, shared_server, store, unique_name};
use crate::relay::{Relay, response};

/// An entry counts for at least this long after a request. A slower run proves nothing.
const ENTRY_LASTS: Duration = Duration::from_millis(1200);

fn waiter(name: &LockName, permits: u32) -> Claim {
    Claim::queueing(name.clone(), secs(3600)).with_share(Share::Permit(permits.try_into().unwrap()))
}

async fn is_granted(store: &ConsulStore, claim: &Claim) -> bool {
    matches!(store.request(claim).await.unwrap(), Attempt::Granted(_))
}

fn entries(name: &LockName) -> Vec<String> {
    keys(shared_server().server(0), &format!("{name}/%25waiting/"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_smaller_limit_gets_in_although_larger_ones_overlap_for_ever() -> Result<()> {
    let endpoints = shared_server().endpoints();
    let (busy, other) = (locks(endpoints.clone(), secs(60)).await, locks(endpoints, secs(60)).await);
    for limit in [1, 2] {
        let name = unique_name("smaller");
        let (jobs, (waits, is_waiting)) = (busy.semaphore(&name, 4), std::sync::mpsc::channel());
        let mut running = vec![jobs.acquire().await?, jobs.acquire().await?];
        let smaller = tokio::spawn(other.semaphore(&name, limit).on_wait(move |_| _ = waits.send(())).acquire());
        is_waiting.recv().unwrap();
        let mut late = 0;
        while !smaller.is_finished() {
            // A job ends only after the next one has started or was refused.
            running.extend(jobs.try_acquire().await?.inspect(|_| late += 1));
            // None passes it, unless the machine stalls for so long that its entry lapses.
            assert!(late <= 30, "{late} jobs passed a waiter with the limit {limit}");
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
async fn a_free_permit_goes_to_the_process_that_has_waited_longest() {
    let open = || store(shared_server().endpoints());
    let stores = [open().await, open().await, open().await];
    conclude_async(async || {
        let name = unique_name("ordered");
        let (claims, started) = ([(); 3].map(|()| waiter(&name, 1)), Instant::now());
        let mut granted = Vec::new();
        for at in [0, 1, 2] {
            assert_eq!(is_granted(&stores[at], &claims[at]).await, at == 0);
        }
        stores[0].release(&claims[0], Duration::ZERO).await.unwrap();
        for at in [0, 2, 1] {
            granted.push(is_granted(&stores[at], &claims[at]).await);
        }
        let took = started.elapsed();
        assert!(
            granted.iter().filter(|is_granted| **is_granted).count() <= 1,
            "one permit was granted twice: {granted:?}"
        );
        if granted != [false, false, true] && took >= ENTRY_LASTS {
            return Err(Inconclusive(format!("the requests took {took:?}, so an entry may have lapsed")));
        }
        assert_eq!(granted, [false, false, true], "out of order");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_waiter_is_passed_long_before_its_ttl_and_then_excluded() -> Result<()> {
    let (endpoints, name) = (shared_server().endpoints(), unique_name("paused"));
    let (paused, others) = (store(endpoints.clone()).await, locks(endpoints, secs(60)).await);
    let (semaphore, claim) = (others.semaphore(&name, 3), waiter(&name, 1));
    let first = semaphore.acquire().await?;
    let started = Instant::now();
    assert!(!is_granted(&paused, &claim).await);
    first.release().await?;
    let second = semaphore.wait(WAIT_TIMEOUT / 2).acquire().await?;
    assert!(started.elapsed() >= ENTRY_LASTS, "the waiter was passed at once");
    assert!(!is_granted(&paused, &claim).await);
    second.release().await?;
    assert!(is_granted(&paused, &claim).await);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_gives_up_leaves_no_entry_and_a_try_writes_none() -> Result<()> {
    let endpoints = shared_server().endpoints();
    let holder = locks(endpoints.clone(), secs(60)).await;
    // The core releases a waiter's claim only if the holder is not exclusive.
    for limit in [1, 2] {
        let (name, ours) = (unique_name("leaving"), locks(endpoints.clone(), secs(60)).await);
        let _permit = holder.semaphore(&name, limit).acquire().await?;
        assert!(ours.semaphore(&name, 1).try_acquire().await?.is_none() && entries(&name).is_empty());
        let waiting = tokio::spawn(ours.semaphore(&name, 1).acquire());
        until("its entry", || entries(&name).pop());
        waiting.abort();
        until("the end of its entry", || entries(&name).is_empty().then_some(()));
        let exiting = store(endpoints.clone()).await;
        assert!(!is_granted(&exiting, &waiter(&name, 1)).await);
        exiting.close().await;
        assert_eq!(entries(&name), [""; 0]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn old_entries_and_those_from_a_wrong_clock_block_nobody_and_are_removed() {
    let (server, name) = (shared_server().server(0), unique_name("stale"));
    for (id, at) in [("old", 1), ("future", u64::MAX)] {
        let entry = format!(r#"{{"permits":1,"at":{at}}}"#);
        server.http("PUT", &format!("/v1/kv/{name}/%25waiting/{id}"), &entry).unwrap();
    }
    assert_eq!(entries(&name).len(), 2);
    assert!(is_granted(&store(vec![server.endpoint()]).await, &waiter(&name, 1)).await);
    assert_eq!(entries(&name), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_free_permit_takes_two_transactions_and_a_waiter_needs_no_entry() -> Result<()> {
    let (name, transactions) = (unique_name("counted"), Arc::new(AtomicUsize::new(0)));
    let counted = transactions.clone();
    let relay = Relay::to(shared_server().server(0), move |request| {
        counted.fetch_add(usize::from(request.body.contains("counted")), Ordering::SeqCst);
        match request.body.contains(r#""Verb":"set""#) {
            true => response(403, "Permission denied"),
            false => request.forward(),
        }
    });
    let (store, first, second) = (store(vec![relay.endpoint]).await, waiter(&name, 1), waiter(&name, 1));
    assert!(is_granted(&store, &first).await);
    assert_eq!(transactions.load(Ordering::SeqCst), 2);
    assert!(!is_granted(&store, &second).await);
    store.release(&first, Duration::ZERO).await?;
    assert!(is_granted(&store, &second).await);
    Ok(())
}
