//! Several permits of one semaphore, all or none.

use std::sync::Arc;

use futures_util::future::join_all;
use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{SECOND, pairs, seeded};

const GATE: &str = "a.leasehold-gate";

fn slow_store() -> Arc<Faulty> {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.always(Call::Request, Disturbance::DelayBoth(SECOND / 100));
    store
}

fn connect(store: &Arc<Faulty>) -> Locks {
    Locks::builder_of(store.clone()).wait(600 * SECOND).build()
}

async fn held(locks: &Locks, name: &str) -> usize {
    locks.inspect_in(Space::Permits, name).await.unwrap().len()
}

#[test]
fn weighted_callers_neither_deadlock_nor_starve() {
    seeded(async {
        let store = slow_store();
        let end = Instant::now() + 100 * SECOND;
        let take_turns = async |count| {
            let semaphore = connect(&store).semaphore("a", 3);
            let mut turns = 0;
            while Instant::now() < end {
                semaphore.run_many(count, async |_| sleep(SECOND).await).await.unwrap();
                turns += 1;
            }
            turns
        };
        let turns = join_all([2, 2, 3, 1, 1, 1, 1].map(take_turns)).await;
        assert!(turns.iter().all(|&turns| turns >= 10), "{turns:?}");
    });
}

#[tokio::test(start_paused = true)]
async fn limit_cancellation_and_try_leave_nothing_held() {
    for (here, there) in pairs() {
        let _one = there.semaphore("a", 3).acquire().await.unwrap();
        let semaphore = here.semaphore("a", 3).hold_at_least(600 * SECOND);
        let error = semaphore.clone().wait(SECOND).acquire_many(3).await.unwrap_err();
        assert_eq!(error.to_string(), "3 permits of \"a\" were not free within 1s");
        timeout(SECOND, semaphore.acquire_many(3)).await.unwrap_err();
        assert!(semaphore.try_acquire_many(3).await.unwrap().is_none());
        assert_eq!((held(&there, "a").await, held(&there, GATE).await), (1, 0));
        assert_eq!(semaphore.try_acquire_many(2).await.unwrap().unwrap().guards().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_tries_succeed_while_permits_are_free() {
    let store = slow_store();
    let tries = join_all([2; 4].map(|count| connect(&store).semaphore("a", 5).try_acquire_many(count))).await;
    assert_eq!(tries.iter().filter(|tried| tried.as_ref().unwrap().is_some()).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn count_must_fit_the_semaphore_and_any_name_has_a_gate() {
    let semaphore = Locks::new(MemoryStore::new()).semaphore("é".repeat(256), 3);
    for count in [0, 4] {
        assert!(semaphore.acquire_many(count).await.unwrap_err().to_string().ends_with("ask for 1 to 3"));
        assert_eq!(semaphore.try_acquire_many(count).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    }
    assert_eq!(semaphore.acquire_many(3).await.unwrap().guards().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn gate_is_not_listed_and_its_loss_causes_no_deadlock() {
    let store = slow_store();
    let locks = connect(&store);
    let blocker = locks.semaphore("a", 3).acquire().await.unwrap();
    let _other = locks.semaphore("b", 1).acquire().await.unwrap();
    let collect = async || connect(&store).semaphore("a", 3).run_many(3, async |_| ()).await.unwrap();
    let operate = async {
        sleep(SECOND).await;
        let page = locks.list_all().await.unwrap().permits;
        assert_eq!(Vec::from_iter(page.iter().map(|(name, _)| name.as_str())), ["a", "b"]);
        let collector = locks.inspect_in(Space::Permits, GATE).await.unwrap().remove(0);
        locks.break_lock(GATE, &collector, BreakMode::Now).await.unwrap().unwrap();
        sleep(60 * SECOND).await;
        drop(blocker);
    };
    tokio::join!(collect(), collect(), operate);
}

#[tokio::test(start_paused = true)]
async fn collector_yields_to_a_waiter_with_a_smaller_size() {
    let store = slow_store();
    // The try fails. The gate and one permit are granted, and the second request arrives behind the other waiter.
    store.script(
        Call::Request,
        [Disturbance::Fail, Disturbance::Pass, Disturbance::Pass, Disturbance::Delay(2 * SECOND)],
    );
    let collector = tokio::spawn(connect(&store).semaphore("a", 3).acquire_many(2));
    sleep(SECOND).await;
    connect(&store).semaphore("a", 1).wait(5 * SECOND).run(async |_| ()).await.unwrap();
    assert_eq!(collector.await.unwrap().unwrap().guards().len(), 2);
}

#[test]
#[cfg(feature = "blocking")]
fn blocking_caller_takes_several_permits() {
    let semaphore = Locks::new(MemoryStore::new()).blocking().semaphore("a", 3);
    assert!(semaphore.run_many(2, |_| semaphore.try_acquire_many(2).unwrap().is_none()).unwrap());
    assert_eq!(semaphore.acquire_many(3).unwrap().guards().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn free_permits_need_no_turn_at_the_gate() {
    for memory in [MemoryStore::new(), MemoryStore::new().without_queue()] {
        let store = Faulty::new(Arc::new(memory));
        store.always(Call::Request, Disturbance::Delay(SECOND));
        let semaphore = connect(&store).semaphore("a", 30).wait(std::time::Duration::ZERO);
        let began = Instant::now();
        let results = join_all((0..10).map(|_| semaphore.acquire_many(3))).await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(began.elapsed(), SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn busy_caller_does_not_starve_a_collector() {
    for (here, there) in pairs() {
        let busy = tokio::spawn(async move {
            loop {
                there.semaphore("a", 2).run_many(2, async |_| sleep(SECOND).await).await.unwrap();
            }
        });
        sleep(SECOND / 2).await;
        assert!(here.semaphore("a", 2).wait(30 * SECOND).acquire_many(2).await.unwrap().is_valid());
        busy.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn one_of_two_callers_gets_all_free_permits_within_a_short_limit() {
    let store = slow_store();
    // If both asked for their permits at once, each would get one, and keep it for a second.
    store.script(Call::Request, [1, 3, 2, 4].map(|hundredths| Disturbance::Delay(hundredths * SECOND / 100)));
    store.always(Call::Release, Disturbance::Delay(SECOND));
    let acquire = |_| connect(&store).semaphore("a", 2).wait(SECOND / 10).acquire_many(2);
    let results = join_all((0..2).map(acquire)).await;
    assert_eq!(results.iter().flatten().count(), 1, "{results:?}");
}

#[tokio::test(start_paused = true)]
async fn lost_release_of_a_part_does_not_prolong_the_wait() {
    let store = slow_store();
    let _others = connect(&store).semaphore("a", 4).acquire_many(3).await.unwrap();
    store.script(Call::Release, [Disturbance::LoseReply]);
    let began = Instant::now();
    let error = connect(&store).semaphore("a", 4).wait(SECOND).acquire_many(2).await.unwrap_err();
    assert_eq!((error.kind(), began.elapsed()), (ErrorKind::Contended, SECOND));
}

#[tokio::test(start_paused = true)]
async fn outage_that_ends_the_gate_is_reported_in_time() {
    // The gate's lease ends after the first limit, and before the second.
    for limit in [SECOND, 9 * SECOND / 2] {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        // The store stops answering after it has granted the gate and one permit.
        store.script(Call::Request, [Disturbance::Pass, Disturbance::Pass]);
        for call in [Call::Request, Call::Renew, Call::Release] {
            store.always(call, Disturbance::Hang);
        }
        let began = Instant::now();
        let semaphore = connect(&store).semaphore("a", 3).ttl(4 * SECOND).wait(limit);
        let error = semaphore.acquire_many(2).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut, "with a limit of {limit:?}: {error}");
        let waited = began.elapsed();
        assert!(waited <= limit + Locks::DEFAULT_CALL_TIMEOUT, "{waited:?} with a limit of {limit:?}");
    }
}

/// On a store without a queue, the rest of the call waits in its process, behind the caller that it keeps out.
#[tokio::test(start_paused = true)]
async fn partial_permits_are_released_for_an_earlier_local_waiter_with_a_smaller_size() {
    for has_waiter_in_front in [false, true] {
        let store = Faulty::new(Arc::new(MemoryStore::new().without_queue()));
        let others = connect(&store).semaphore("a", 3).acquire_many(2).await.unwrap();
        let locks = connect(&store);
        // These first requests are slow, so the later call takes the last permit.
        store.always(Call::Request, Disturbance::Delay(SECOND));
        if has_waiter_in_front {
            tokio::spawn(locks.semaphore("a", 2).wait(5 * SECOND).acquire());
        }
        let smaller = tokio::spawn(locks.semaphore("a", 1).acquire());
        sleep(SECOND / 2).await;
        store.heal();
        let many = tokio::spawn(locks.semaphore("a", 3).acquire_many(2));
        sleep(10 * SECOND).await;

        others.release().await.unwrap();
        let permit = timeout(60 * SECOND, smaller).await.expect("the two callers wait for each other");
        drop(permit.unwrap().unwrap());
        assert!(timeout(60 * SECOND, many).await.unwrap().unwrap().unwrap().is_valid());
    }
}

/// The rest of the call waits behind a caller with other options, which may not overtake the other process's waiter.
#[tokio::test(start_paused = true)]
async fn parked_collector_yields_to_another_process_with_a_smaller_size() {
    let store = Faulty::new(Arc::new(MemoryStore::new().without_queue()));
    let others = connect(&store).semaphore("a", 3).acquire_many(2).await.unwrap();
    let semaphore = connect(&store).semaphore("a", 3);
    store.script(Call::Request, [Disturbance::Delay(SECOND)]);
    let head = tokio::spawn(semaphore.clone().ttl(20 * SECOND).acquire());
    sleep(SECOND / 2).await;
    let many = tokio::spawn(semaphore.acquire_many(2));
    sleep(SECOND).await;
    let smaller = tokio::spawn(connect(&store).semaphore("a", 1).acquire());
    sleep(SECOND).await;

    others.release().await.unwrap();
    for caller in [smaller, head] {
        let permit = timeout(60 * SECOND, caller).await.expect("the callers wait for each other");
        drop(permit.unwrap().unwrap());
    }
    assert!(timeout(60 * SECOND, many).await.unwrap().unwrap().unwrap().is_valid());
}
