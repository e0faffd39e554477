//! A shutdown refuses queued callers at once, and lets only running work take further locks.

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use lock_core::*;
use tokio::time::{Instant, sleep};

use super::{GRACE, seconds};
use crate::application::{SECOND, processes};

#[tokio::test(start_paused = true)]
async fn backlog_is_refused_at_once_and_running_work_finishes() {
    for is_spawned in [true, false] {
        let (here, _) = processes();
        let started = Instant::now();
        let mut calls = Vec::new();
        for _ in 0..40 {
            let work = async || sleep(3 * SECOND).await;
            let forms = [
                here.lock("lock").run_owned(move |_| work()).boxed(),
                here.lock("task").run_to_completion(move |_| work()).boxed(),
                here.semaphore("permits", 3).run_owned(move |_| work()).boxed(),
                here.rw_lock("writer").run_write_owned(move |_| work()).boxed(),
                here.all(["first", "second"]).run_owned(move |_| work()).boxed(),
                here.any_of(["either", "other"]).run_owned(move |_| work()).boxed(),
            ];
            for form in forms {
                let call = form.map(move |ended| (ended.map_err(|error| error.kind()), started.elapsed().as_secs()));
                calls.push(if is_spawned { tokio::spawn(call).map(Result::unwrap).boxed() } else { call.boxed() });
            }
        }
        let calls = tokio::spawn(join_all(calls));
        sleep(SECOND).await;
        assert_eq!(seconds(here.shutdown(GRACE)).await, 2);
        for ended in calls.await.unwrap() {
            assert!(matches!(ended, (Ok(()), 3) | (Err(ErrorKind::Closed), 1)), "{ended:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unrelated_guard_admits_no_new_caller() {
    let (here, there) = processes();
    let _blocker = there.lock("second").acquire().await.unwrap();
    tokio::spawn(here.lock("unrelated").run_owned(|_| sleep(10 * SECOND)));
    let half_acquired = tokio::spawn(here.all(["first", "second"]).acquire());
    sleep(SECOND).await;
    let late = async {
        sleep(SECOND).await;
        assert!(half_acquired.is_finished());
        assert_eq!(here.lock("free").acquire().await.unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(here.lock("free").try_acquire().await.unwrap_err().kind(), ErrorKind::Closed);
    };
    tokio::join!(here.shutdown(GRACE), late);
}

#[tokio::test(start_paused = true)]
async fn task_with_a_guard_keeps_waiting_and_takes_further_locks() {
    let (here, there) = processes();
    tokio::spawn(there.lock("busy").run_owned(|_| sleep(5 * SECOND)));
    let locks = here.clone();
    let worker = tokio::spawn(async move {
        let _guard = locks.lock("own").acquire().await?;
        locks.lock("busy").acquire().await?.release().await?;
        locks.all(["first", "second"]).run_to_completion(async |_| ()).await
    });
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 4);
    worker.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn loop_that_hands_out_permits_ends_and_its_tasks_finish() {
    let (here, _) = processes();
    let locks = here.clone();
    let dispatcher = tokio::spawn(async move {
        let mut workers = Vec::new();
        while let Ok(permit) = locks.semaphore("render", 3).acquire().await {
            let further = locks.lock("further");
            let time = (3 + workers.len() as u32) * SECOND;
            let work = async move { sleep(time).then(|()| further.run_owned(async |_| ())).await };
            workers.push(tokio::spawn(async move { permit.while_held(work).await }));
        }
        workers
    });
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 4);
    for worker in dispatcher.await.unwrap() {
        worker.await.unwrap().unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn loop_that_hands_out_permits_ends_although_more_are_free() {
    for count in [1, 2] {
        let (here, _) = processes();
        let semaphore = here.semaphore("render", 100);
        tokio::spawn(async move {
            while let Ok(permits) = semaphore.acquire_many(count).await {
                tokio::spawn(sleep(5 * SECOND).map(|()| drop(permits)));
                sleep(2 * SECOND).await;
            }
        });
        sleep(3 * SECOND).await;
        assert_eq!(seconds(here.shutdown(GRACE)).await, 4);
    }
}

#[tokio::test(start_paused = true)]
async fn holder_of_one_name_of_a_pool_can_take_another() {
    let (here, _) = processes();
    let pool = here.any_of(["a", "b"]);
    let _first = pool.acquire().await.unwrap();
    tokio::spawn(async move { here.shutdown(GRACE).await });
    sleep(SECOND).await;
    // The search starts at a random name.
    for _ in 0..20 {
        pool.acquire().await.unwrap().release().await.unwrap();
        pool.try_acquire().await.unwrap().unwrap().release().await.unwrap();
    }
}
