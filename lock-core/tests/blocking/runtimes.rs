//! Callers inside a tokio runtime.

use std::sync::mpsc;

use lock_core::{ErrorKind, MemoryDriver, Registry};
use tokio::runtime::{Builder, Runtime};

use crate::blocking::{WAIT_TIMEOUT, locks, until_waiting};

fn current_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn single_thread_runtime_is_refused_with_a_remedy() {
    let locks = locks();
    let guard = locks.lock("a").acquire().unwrap();
    current_thread().block_on(async {
        let connected = Registry::new().with(MemoryDriver).connect("memory:").blocking().map(drop);
        for refused in [connected, locks.lock("b").acquire().map(drop), guard.release(), locks.close()] {
            let error = refused.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidConfig);
            assert!(error.to_string().contains("spawn_blocking"), "{error}");
        }
        // The guard was released despite the error.
        locks.to_async().lock("a").wait(WAIT_TIMEOUT).acquire().await.unwrap().release().await.unwrap();
    });
}

#[test]
fn blocking_task_waits_for_an_async_holder() {
    for runtime in [current_thread(), Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()] {
        let locks = locks();
        runtime.block_on(async {
            let held = locks.to_async().lock("a").acquire().await.unwrap();
            let lock = locks.lock("a").wait(WAIT_TIMEOUT);
            let waiter = tokio::task::spawn_blocking(move || lock.acquire()?.release());
            while locks.to_async().waiters_in(lock_core::Space::Locks, "a").await.unwrap().is_empty() {
                tokio::task::yield_now().await;
            }
            held.release().await.unwrap();
            waiter.await.unwrap().unwrap();
        });
    }
}

#[test]
fn blocking_wait_does_not_starve_the_only_worker() {
    let locks = locks();
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (waits, is_waiting) = mpsc::channel();
    let held = locks.lock("a").acquire().unwrap();
    let lock = locks.lock("a").wait(WAIT_TIMEOUT);
    let waiter = runtime.spawn(async move {
        waits.send(()).unwrap();
        lock.acquire()?.release()
    });
    is_waiting.recv().unwrap();
    until_waiting(&locks, "a", 1);
    let holder = runtime.spawn(held.into_async().release());
    runtime.block_on(holder).unwrap().unwrap();
    runtime.block_on(waiter).unwrap().unwrap();
}
