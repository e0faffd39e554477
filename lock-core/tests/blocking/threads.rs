//! Threads that hold, wait for, cancel and release locks.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use lock_core::blocking::Cancellation;
use lock_core::{BreakMode, ErrorKind, LossReason};

use crate::blocking::{RENEWED_TTL, WAIT_TIMEOUT, locks, until_waiting};

#[test]
fn busy_thread_keeps_its_lock_beyond_the_ttl() {
    let locks = locks();
    let guard = locks.lock("a").ttl(RENEWED_TTL).acquire().unwrap();
    let computed = guard.while_held(|_| {
        let (started, mut sum) = (Instant::now(), 0_u64);
        while started.elapsed() < RENEWED_TTL * 3 / 2 {
            sum = std::hint::black_box((0..10_000).fold(sum, u64::wrapping_add));
            thread::sleep(Duration::from_millis(10));
        }
        sum
    });
    assert!(computed.unwrap() > 0);
    assert!(locks.lock("a").try_acquire().unwrap().is_none());
    guard.release().unwrap();
}

#[test]
fn dropped_guard_passes_the_lock_to_a_waiter() {
    let locks = locks();
    let guard = locks.lock("a").acquire().unwrap();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| locks.lock("a").wait(WAIT_TIMEOUT).acquire());
        until_waiting(&locks, "a", 1);
        drop(guard);
        drop(waiter.join().unwrap().unwrap());
    });
    locks.close().unwrap();
    assert!(locks.inspect("a").unwrap().is_empty());
}

#[test]
fn cancelled_wait_leaves_the_queue() {
    let (locks, stop) = (locks(), Cancellation::new());
    let guard = locks.lock("a").acquire().unwrap();
    thread::scope(|scope| {
        let lock = locks.lock("a").cancelled_by(&stop);
        let cancelled = scope.spawn(move || (lock.acquire(), lock.try_acquire()));
        until_waiting(&locks, "a", 1);
        let next = scope.spawn(|| locks.lock("a").wait(WAIT_TIMEOUT).acquire());
        until_waiting(&locks, "a", 2);
        stop.cancel();
        let (waited, tried) = cancelled.join().unwrap();
        assert_eq!(waited.unwrap_err().kind(), ErrorKind::Cancelled);
        assert_eq!(tried.unwrap_err().kind(), ErrorKind::Cancelled, "cancellation is permanent");
        until_waiting(&locks, "a", 1);
        guard.release().unwrap();
        next.join().unwrap().unwrap().release().unwrap();
    });
}

#[test]
fn wait_ends_at_its_limit_or_on_close() {
    let locks = locks();
    let guard = locks.lock("a").acquire().unwrap();
    let late = locks.lock("a").wait(Duration::from_millis(10)).acquire().unwrap_err();
    assert_eq!(late.held_by().unwrap().holder, Some(guard.holder()));
    thread::scope(|scope| {
        let waiter = scope.spawn(|| locks.lock("a").acquire());
        until_waiting(&locks, "a", 1);
        locks.close().unwrap();
        assert_eq!(waiter.join().unwrap().unwrap_err().kind(), ErrorKind::Closed);
    });
    guard.release().unwrap();
}

#[test]
fn thousands_of_threads_take_turns() {
    const THREADS: usize = 2_000;
    let (locks, inside, turns) = (locks(), AtomicBool::new(false), AtomicUsize::new(0));
    let turn = || {
        let guard = locks.lock("a").acquire().unwrap();
        assert!(!inside.swap(true, Ordering::SeqCst), "two threads are in the critical section");
        turns.fetch_add(1, Ordering::SeqCst);
        inside.store(false, Ordering::SeqCst);
        guard.release().unwrap();
    };
    thread::scope(|scope| {
        for _ in 0..THREADS {
            thread::Builder::new().stack_size(256 * 1024).spawn_scoped(scope, turn).unwrap();
        }
    });
    assert_eq!(turns.into_inner(), THREADS);
}

#[test]
fn sleep_blocking_is_interrupted_by_a_loss() {
    let locks = locks();
    let guard = locks.lock("a").ttl(RENEWED_TTL).acquire().unwrap();
    let worked: Result<Result<(), LossReason>, LossReason> = guard.while_held(|lease| {
        lease.sleep_blocking(Duration::from_millis(1))?;
        let seen = locks.inspect("a").unwrap().pop().unwrap();
        locks.break_lock("a", &seen, BreakMode::Now).unwrap().unwrap();
        lease.sleep_blocking(WAIT_TIMEOUT)
    });
    assert_eq!(worked, Err(LossReason::NotHeld));
    assert_eq!(guard.while_held(|_| panic!("the work started after the loss")), Err(LossReason::NotHeld));
    assert_eq!(guard.release().unwrap_err().kind(), ErrorKind::Lost);
}

#[test]
fn drop_releases_synchronously_with_the_minimum_hold() {
    use lock_core::testing::{Call, Disturbance, TestStore};

    let store = TestStore::new();
    store.always(Call::Release, Disturbance::Delay(std::time::Duration::from_millis(20)));
    let locks = store.locks().blocking();
    drop(locks.lock("a").hold_at_least(WAIT_TIMEOUT).acquire().unwrap());
    assert!(locks.inspect("a").unwrap()[0].vacant);
    drop(lock_core::blocking::MultiGuard::join(["b", "c"].map(|name| locks.lock(name).acquire().unwrap())));
    assert!(locks.all(["b", "c"]).try_acquire().unwrap().is_some());
}

#[test]
fn run_releases_the_lock_after_a_panic() {
    let locks = locks();
    std::panic::catch_unwind(|| locks.lock("a").run(|_| panic!("the job fails"))).unwrap_err();
    assert_eq!(locks.lock("a").run_or_skip(|guard| guard.is_valid()).unwrap().into_option(), Some(true));
}
