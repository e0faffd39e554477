//! Concurrent re-entries take turns.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use lock_core::*;
use tokio::time::{Instant, sleep};
use tokio::try_join;

use super::{NAME, enters, started};
use crate::application::{SECOND, processes};

#[tokio::test(start_paused = true)]
async fn each_level_serves_its_reentries_in_order() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME).reentrant();
    let steps = RefCell::new(String::new());
    let leaf = async |letter| {
        let work = async |_: &FencedGuard| {
            steps.borrow_mut().push(letter);
            sleep(SECOND).await;
            steps.borrow_mut().push(letter);
        };
        lock.run(work).await
    };
    let pair = async |first, second| lock.run(async |_| try_join!(leaf(first), leaf(second))).await?;
    lock.run(async |_| try_join!(pair('a', 'b'), leaf('c'), pair('d', 'e'))).await.unwrap().unwrap();
    assert_eq!(steps.take(), "aabbccddee");
}

#[tokio::test(start_paused = true)]
async fn only_readers_share_a_turn() {
    let (locks, _) = processes();
    let lock = locks.rw_lock(NAME).reentrant();
    let start = Instant::now();
    let work = async || {
        sleep(SECOND).await;
        start.elapsed().as_secs()
    };
    let read = || lock.run_read(async |_| work().await);
    let write = || lock.run_write(async |_| work().await);
    let ends = lock.run_write(async |_| try_join!(read(), read(), write(), read())).await;
    assert_eq!(ends.unwrap().unwrap(), (1, 1, 2, 3));
}

#[tokio::test(start_paused = true)]
async fn names_of_a_set_have_separate_turns() {
    let (locks, _) = processes();
    let other = locks.lock("other").reentrant();
    let work = async {
        let _running = started(other.run(async |_| sleep(SECOND).await)).await;
        enters(&locks).await
    };
    assert!(locks.all([NAME, "other"]).run_owned(|_| work).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn wait_for_a_turn_ends_at_its_limit() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME).reentrant();
    let work = async |outer: &FencedGuard| {
        let running = started(lock.run(async |_| sleep(60 * SECOND).await)).await;
        assert!(!enters(&locks).await);
        for limit in [Duration::ZERO, 3 * SECOND] {
            let start = Instant::now();
            let error = locks.lock(NAME).wait(limit).reentrant().run(async |_| {}).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Contended, "{error}");
            assert_eq!(error.held_by().unwrap().holder, Some(outer.holder()));
            assert_eq!(start.elapsed().as_secs(), limit.as_secs());
        }
        running.await.unwrap();
        assert!(enters(&locks).await);
    };
    lock.run(work).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn loop_of_reentries_yields_and_is_never_refused() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME).wait(Duration::ZERO).reentrant();
    let count = Cell::new(0);
    let work = async |_: &FencedGuard| {
        let other_task = tokio::spawn(async {});
        for _ in 0..1_000 {
            lock.run(async |_| count.set(count.get() + 1)).await.unwrap();
        }
        assert!(other_task.is_finished());
    };
    lock.run(work).await.unwrap();
    assert_eq!(count.get(), 1_000);
}
