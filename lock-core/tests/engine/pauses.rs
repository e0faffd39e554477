//! A process that is paused beyond its TTL notices by its own clock, before any timer fires or the store tells it.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;

use crate::fixture::{SECOND, interrupted};

/// The store has a separate clock, so it keeps confirming the leases after a pause.
struct Process {
    locks: Locks,
    store: Arc<Faulty>,
    machine: Suspender,
}

impl Process {
    fn new() -> Process {
        let (clock, machine) = Clock::for_tests();
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        Process { locks: Locks::builder_of(store.clone()).clock(clock).build(), store, machine }
    }

    fn pause(&self) {
        self.machine.suspend(Locks::DEFAULT_TTL);
    }

    async fn pause_before_reply<T>(&self, kind: Call, call: impl Future<Output = T>) -> T {
        self.store.script(kind, [Disturbance::DelayReply(2 * SECOND)]);
        interrupted(call, async { self.pause() }).await
    }
}

#[tokio::test(start_paused = true)]
async fn work_takes_no_step_after_a_pause() {
    let process = Process::new();
    let has_continued = Cell::new(false);
    let work = async || {
        // The engine's task goes to sleep first, so that it cannot report the loss.
        tokio::time::sleep(SECOND / 10).await;
        process.pause();
        tokio::task::yield_now().await;
        has_continued.set(true);
    };
    let guard = process.locks.lock("a").acquire().await.unwrap();
    assert_eq!(guard.while_held(work()).await, Err(LossReason::Expired));
    let guards = process.locks.all(["b", "c"]).acquire().await.unwrap();
    assert_eq!(guards.while_held(work()).await, Err(LossReason::Expired));
    let ran = process.locks.lock("d").run(async |_| work().await).await;
    assert_eq!(ran.unwrap_err().loss(), Some(LossReason::Expired));
    let mut ttls = [600 * SECOND, 10 * SECOND].into_iter();
    let set = process.locks.all(["e", "f"]).each(|lock| lock.ttl(ttls.next().unwrap()));
    assert_eq!(set.run(async |_| work().await).await.unwrap_err().loss(), Some(LossReason::Expired));
    assert!(!has_continued.get());
}

#[tokio::test(start_paused = true)]
async fn pause_in_the_last_step_fails_a_run() {
    let process = Process::new();
    let ran = process.locks.lock("a").run(async |_| process.pause()).await;
    assert_eq!(ran.unwrap_err().loss(), Some(LossReason::Expired));

    // A re-entry has no release that could report the loss.
    let lock = process.locks.lock("b");
    let mut reentered = None;
    let outer = lock.run(async |_| reentered = Some(lock.reentrant().run(async |_| process.pause()).await));
    outer.await.unwrap_err();
    assert_eq!(reentered.unwrap().unwrap_err().loss(), Some(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn task_does_not_start_its_work_after_a_pause() {
    let process = Process::new();
    let mut run = pin!(process.locks.lock("a").run_to_completion(async |_| panic!("the work started")));
    assert!(run.as_mut().now_or_never().is_none());
    process.pause();
    let ran: Result<()> = run.await;
    assert_eq!(ran.unwrap_err().loss(), Some(LossReason::Expired));
}

#[test]
#[cfg(feature = "blocking")]
fn blocking_work_is_checked_before_and_after() {
    let process = Process::new();
    let guard = process.locks.blocking().lock("a").acquire().unwrap();
    assert_eq!(guard.while_held(|_| process.pause()), Err(LossReason::Expired));
    assert_eq!(guard.while_held::<()>(|_| panic!("the work started")), Err(LossReason::Expired));

    let lock = process.locks.blocking().lock("b");
    let mut reentered = None;
    lock.run(|_| reentered = Some(lock.reentrant().run(|_| process.pause()))).unwrap_err();
    assert_eq!(reentered.unwrap().unwrap_err().loss(), Some(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn release_and_detach_report_a_pause() {
    let process = Process::new();
    let released = process.locks.lock("a").acquire().await.unwrap();
    let detached = process.locks.lock("b").fixed().acquire().await.unwrap();
    process.pause();
    assert_eq!(detached.detach().unwrap_err().loss(), Some(LossReason::Expired));
    assert_eq!(released.release().await.unwrap_err().loss(), Some(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn lease_is_neither_renewed_nor_changed_after_a_pause() {
    let process = Process::new();
    let reader = process.locks.rw_lock("a").read().await.unwrap();
    let leader = process.locks.election("b").campaign("first").await.unwrap();
    process.pause();
    reader.renew().await.unwrap_err();
    reader.try_upgrade().await.unwrap_err();
    leader.proclaim("second").await.unwrap_err();
    assert_eq!([Call::Renew, Call::Convert, Call::Publish].map(|call| process.store.calls(call)), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn upgrade_that_is_confirmed_after_a_pause_fails() {
    let process = Process::new();
    let reader = process.locks.rw_lock("a").read().await.unwrap();
    let upgraded = process.pause_before_reply(Call::Convert, reader.try_upgrade()).await;
    assert_eq!(upgraded.unwrap_err().loss(), Some(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn job_that_is_recorded_during_a_pause_does_not_start() {
    let process = Process::new();
    let job = process.locks.lock("job").once_for("monday");
    let started = process.pause_before_reply(Call::ReplaceRuns, job.start()).await;
    assert_eq!(started.unwrap_err().loss(), Some(LossReason::Expired));
    assert_eq!(process.locks.runs("job").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn job_that_succeeds_after_a_pause_is_not_retried() {
    let process = Process::new();
    let job = process.locks.lock("job").once_for("monday").retry();
    let ran = job.run_once(async |_| {
        process.pause();
        Ok::<_, ()>(())
    });
    assert_eq!(ran.await.unwrap_err().loss(), Some(LossReason::Expired));
    assert!(matches!(job.start().await.unwrap(), Start::Skipped(_)));
}

#[tokio::test(start_paused = true)]
async fn idle_work_is_cancelled_within_a_second_of_a_pause() {
    let process = Process::new();
    let guard = process.locks.lock("a").acquire().await.unwrap();
    let started = tokio::time::Instant::now();
    interrupted(guard.lost(), async { process.pause() }).await;
    assert!(started.elapsed() <= 2 * SECOND, "{:?}", started.elapsed());
}
