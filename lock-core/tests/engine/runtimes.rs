//! Leases do not depend on a runtime. The acquiring runtime may be idle, shut down or absent.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

use lock_core::*;
use tokio::runtime::{Builder, Runtime};

use crate::engine::watched::SECOND;

/// A renewal is due after a third of it, so a lease survives a stall of ten seconds.
const TTL: Duration = Duration::from_secs(16);

/// Blocks this thread until the lease has been renewed twice. Fails if it expires instead.
fn wait_for_renewals(guard: &LockGuard) {
    let mut renewals = 0;
    let mut before = guard.remaining();
    while renewals < 2 {
        std::thread::sleep(SECOND / 20);
        assert!(guard.is_valid(), "{:?} after {renewals} renewals", guard.check());
        let remaining = guard.remaining();
        if remaining > before {
            renewals += 1;
        }
        before = remaining;
    }
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Waits for a future on this thread, without any runtime.
fn wait_for<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}

async fn is_free(locks: &Locks, name: &str) -> bool {
    for _ in 0..1000 {
        if locks.inspect(name).await.unwrap().is_empty() {
            return true;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    false
}

/// Checks that a guard on a second runtime is renewed, released on drop, and awaited by `close`. `keep` retains or
/// drops the first runtime while that guard is held, because a later acquire could restart the renewals and hide that
/// they had stopped.
fn check_second_runtime(keep: impl FnOnce(Runtime) -> Option<Runtime>) {
    let locks = Locks::new(MemoryStore::new());
    let (first, living) = (runtime(), runtime());
    drop(first.block_on(locks.lock("first").acquire()).unwrap());
    let guard = living.block_on(locks.lock("held").ttl(TTL).acquire()).unwrap();
    let _idle = keep(first);
    living.block_on(async {
        wait_for_renewals(&guard);
        drop(guard);
        assert!(is_free(&locks, "held").await);
        drop(locks.lock("dropped").acquire().await.unwrap());
        locks.close().await;
    });
}

#[test]
fn lease_survives_an_idle_first_runtime() {
    check_second_runtime(Some);
}

#[test]
fn lease_survives_shutdown_of_the_first_runtime() {
    check_second_runtime(|_ended| None);
}

#[test]
fn guard_is_renewed_while_its_runtime_is_idle() {
    let locks = Locks::new(MemoryStore::new());
    let runtime = runtime();
    let guard = runtime.block_on(locks.lock("a").ttl(TTL).acquire()).unwrap();
    wait_for_renewals(&guard);
    runtime.block_on(guard.release()).unwrap();
    runtime.block_on(locks.close());
}

#[test]
fn guard_is_renewed_and_released_after_runtime_shutdown() {
    let locks = Locks::new(MemoryStore::new());
    let guard = runtime().block_on(locks.lock("a").ttl(TTL).acquire()).unwrap();
    wait_for_renewals(&guard);
    drop(guard);
    assert!(runtime().block_on(is_free(&locks, "a")));
}

#[test]
fn everything_works_without_a_runtime() {
    let locks = Locks::new(MemoryStore::new());
    let other = locks.clone();
    let guard = wait_for(locks.lock("a").ttl(TTL).acquire()).unwrap();
    let waiter = std::thread::spawn(move || wait_for(other.lock("a").wait(60 * SECOND).acquire()).map(drop));
    wait_for(guard.renew()).unwrap();
    assert_eq!(wait_for(locks.inspect("a")).unwrap().pop().unwrap().holder, Some(guard.holder()));
    assert_eq!(wait_for(locks.list(None, 9)).unwrap().len(), 1);
    wait_for(guard.while_held(async { wait_for_renewals(&guard) })).unwrap();
    let seen = wait_for(locks.inspect("a")).unwrap().pop().unwrap();
    let late = wait_for(locks.lock("a").wait(Duration::from_millis(10)).acquire()).unwrap_err();
    assert_eq!(late.kind(), ErrorKind::Contended);
    wait_for(locks.break_lock("a", &seen, BreakMode::Now)).unwrap();
    wait_for(guard.lost());
    assert_eq!(wait_for(guard.release()).unwrap_err().kind(), ErrorKind::Lost);
    waiter.join().unwrap().unwrap();
    wait_for(Registry::new().with(MemoryDriver).connect("memory:").into_future()).unwrap();
    wait_for(locks.close());
}

#[test]
fn runtime_without_timers_works() {
    let runtime = Builder::new_current_thread().build().unwrap();
    let locks = Locks::new(MemoryStore::new());
    runtime.block_on(async {
        let guard = locks.lock("a").ttl(TTL).acquire().await.unwrap();
        let late = locks.lock("a").wait(Duration::from_millis(10)).acquire().await.unwrap_err();
        assert_eq!(late.kind(), ErrorKind::Contended);
        guard.while_held(async { wait_for_renewals(&guard) }).await.unwrap();
        guard.release().await.unwrap();
        locks.close().await;
    });
}

#[test]
fn acquire_loop_yields_to_other_tasks() {
    runtime().block_on(async {
        let locks = Locks::new(MemoryStore::new());
        let ran = Arc::new(AtomicBool::new(false));
        let other = ran.clone();
        tokio::spawn(async move { other.store(true, Ordering::Relaxed) });
        for _ in 0..10_000 {
            locks.lock("a").acquire().await.unwrap().release().await.unwrap();
        }
        assert!(ran.load(Ordering::Relaxed));
    });
}
