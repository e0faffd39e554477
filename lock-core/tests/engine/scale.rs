//! Ten thousand leases: one task, few calls, little memory.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::watched::{SECOND, Watched};
use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::time::sleep;

const MANY: usize = 10_000;

async fn hold_many(locks: &Locks) -> Vec<LockGuard> {
    hold(locks, MANY).await
}

async fn hold(locks: &Locks, count: usize) -> Vec<LockGuard> {
    let mut guards = Vec::with_capacity(count);
    for number in 0..count {
        guards.push(locks.lock(format!("lock {number}")).acquire().await.unwrap());
    }
    guards
}

#[test]
fn many_guards_need_one_task_and_under_1_kib_each() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let locks = Locks::new(MemoryStore::new());
    let mut guards = Vec::new();
    let held = allocation_counter::measure(|| guards = runtime.block_on(hold_many(&locks)));
    println!("{} bytes each", held.bytes_current / MANY as i64);
    assert!(held.bytes_current < 1024 * MANY as i64, "{} bytes each", held.bytes_current / MANY as i64);

    runtime.block_on(async { sleep(100 * SECOND).await });
    assert!(guards.iter().all(|guard| guard.is_valid()));
    assert_eq!(runtime.handle().metrics().num_alive_tasks(), 1);
}

#[test]
fn lock_cycles_leak_no_memory() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let locks = Locks::new(MemoryStore::new());
    let cycles = |count: usize| {
        runtime.block_on(async {
            for _ in 0..count {
                locks.lock("a").acquire().await.unwrap().release().await.unwrap();
            }
        });
    };
    cycles(10);
    let left = allocation_counter::measure(|| cycles(1_000));
    assert!(left.bytes_current < 4096, "{} bytes are left after 1,000 cycles", left.bytes_current);
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_leases_are_renewed_with_few_calls() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guards = hold_many(&locks).await;
    sleep(11 * SECOND).await;
    assert!(store.calls(Call::Renew) <= 20, "{} calls", store.calls(Call::Renew));
    assert_eq!(store.seen.batches.lock().unwrap().iter().sum::<usize>(), MANY);
    drop(guards);
    locks.close().await;
}

#[tokio::test(start_paused = true)]
async fn unanswered_batch_is_retried_in_smaller_batches() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guards = hold(&locks, 480).await;
    store.script(Call::Renew, [Disturbance::LoseReply; 1 + 8]);
    sleep(25 * SECOND).await;
    assert!(guards.iter().all(|guard| guard.is_valid()));
    let batches = store.seen.batches.lock().unwrap();
    assert_eq!(batches[0], 480);
    assert!(batches[1..9].iter().all(|size| *size <= 64), "{batches:?}");
    assert!(batches[9..].contains(&30), "{batches:?}");
}

#[tokio::test(start_paused = true)]
async fn full_batches_resume_after_an_outage() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guards = hold_many(&locks).await;
    store.always(Call::Renew, Disturbance::Fail);
    sleep(25 * SECOND).await;
    assert!(store.calls(Call::Renew) > 5 * 20, "renewals are retried during the outage");
    store.always(Call::Renew, Disturbance::Pass);
    let before = store.calls(Call::Renew);
    sleep(2 * SECOND).await;
    assert!(store.calls(Call::Renew) - before <= 20, "{} calls", store.calls(Call::Renew) - before);
    sleep(60 * SECOND).await;
    assert!(guards.iter().all(|guard| guard.is_valid()));
}

#[tokio::test(start_paused = true)]
async fn mass_drop_releases_with_bounded_concurrency() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guards = hold_many(&locks).await;
    store.seen.releases_take_a_moment.store(true, Ordering::SeqCst);
    drop(guards);
    locks.close().await;
    assert_eq!(store.calls(Call::Release), MANY);
    let most = store.seen.most_releases.load(Ordering::SeqCst);
    assert!((2..=256).contains(&most), "{most} at once");
    assert_eq!(store.memory.list(Space::Locks, None, MANY).await.unwrap(), []);
}

/// Releases all guards concurrently, and returns the results in their order.
async fn release_at_once(guards: Vec<LockGuard>) -> Vec<Result<()>> {
    let mut releases = tokio::task::JoinSet::new();
    for (number, guard) in guards.into_iter().enumerate() {
        releases.spawn(async move { (number, guard.release().await) });
    }
    let mut outcomes = releases.join_all().await;
    outcomes.sort_by_key(|(number, _)| *number);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

#[tokio::test(start_paused = true)]
async fn release_timeout_allows_for_earlier_releases() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guards = hold_many(&locks).await;
    *store.seen.release_time.lock().unwrap() = Duration::from_millis(2);
    let outcomes = release_at_once(guards).await;
    let failed = outcomes.iter().filter(|outcome| outcome.is_err()).count();
    assert_eq!(
        (failed, store.calls(Call::Release)),
        (0, MANY),
        "no release times out, although the total is four call timeouts"
    );
}

#[tokio::test(start_paused = true)]
async fn releases_fail_fast_in_an_outage_and_finish_later() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guards = hold_many(&locks).await;
    let set_release_time = |time| *store.seen.release_time.lock().unwrap() = time;
    set_release_time(Duration::from_millis(2));
    let start = tokio::time::Instant::now();
    let releases = tokio::spawn(release_at_once(guards));
    sleep(SECOND).await;
    set_release_time(3600 * SECOND);
    let outcomes = releases.await.unwrap();
    assert!(start.elapsed() < 8 * SECOND, "{:?}", start.elapsed());
    assert!(outcomes.iter().any(Result::is_ok) && outcomes.iter().any(Result::is_err));
    set_release_time(Duration::ZERO);
    locks.close().await;
    assert_eq!(store.memory.list(Space::Locks, None, MANY).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn release_timeout_ignores_later_releases() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let lost = locks.lock("lost").acquire().await.unwrap();
    let others = hold(&locks, 100).await;
    store.script(Call::Release, [Disturbance::LoseReply]);
    let lost = tokio::spawn(async move {
        let start = tokio::time::Instant::now();
        (lost.release().await.unwrap_err().kind(), start.elapsed())
    });
    for other in others {
        sleep(SECOND / 10).await;
        other.release().await.unwrap();
    }
    let (kind, time) = lost.await.unwrap();
    assert_eq!(kind, ErrorKind::TimedOut);
    assert!((5 * SECOND..6 * SECOND).contains(&time), "{time:?}");
}
