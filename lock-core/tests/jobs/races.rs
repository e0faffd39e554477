//! What another host or the clock does between the steps of a start.

use std::future::pending;

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{ErrorKind, LockName, LossReason, Period, RunOutcome, RunStore, Start};
use tokio::time::sleep;

use crate::fixture::{SECOND, break_now, interrupted};
use crate::jobs::helpers::{MINUTE, job, schedule, started, store};

#[tokio::test(start_paused = true)]
async fn period_that_ran_between_the_first_read_and_the_grant_is_skipped() {
    let store = TestStore::new();
    let [slow, fast] = [(); 2].map(|()| store.locks().lock("job").once_for("monday"));
    store.script(Call::Request, [Disturbance::Delay(2 * SECOND)]);
    let other_run = async { assert!(fast.run_once(async |_| Ok::<_, ()>(())).await.unwrap().into_option().is_some()) };
    let start = interrupted(slow.try_start(), other_run).await.unwrap();
    assert!(matches!(start, Some(Start::Skipped(_))), "{start:?}");
}

#[tokio::test(start_paused = true)]
async fn run_is_not_recorded_under_a_broken_lock() {
    let store = TestStore::new();
    let locks = store.builder().build();
    store.script(Call::ReplaceRuns, [Disturbance::Delay(2 * SECOND)]);
    let start = interrupted(locks.lock("job").once_for("monday").start(), break_now(&locks, "job")).await;
    assert_eq!(start.unwrap_err().loss(), Some(LossReason::NotHeld));
    assert_eq!(locks.runs("job").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn late_outcome_does_not_erase_the_record_of_a_later_run() {
    let store = TestStore::new();
    let locks = store.builder().build();
    let Start::Started(monday) = locks.lock("job").once_for("monday").start().await.unwrap() else { panic!("skipped") };
    break_now(&locks, "job").await;
    let tuesday = locks.lock("job").once_for("tuesday");
    store.script(Call::ReadRuns, [Disturbance::DelayReply(2 * SECOND)]);
    let ended = interrupted(monday.succeed(), async { drop(tuesday.start().await.unwrap()) }).await;
    assert_eq!(ended.unwrap_err().loss(), Some(LossReason::NotHeld));
    assert!(matches!(tuesday.start().await.unwrap(), Start::Skipped(_)));
}

#[tokio::test(start_paused = true)]
async fn lock_is_held_until_the_outcome_is_recorded() {
    let store = TestStore::new();
    let [first, second] = [(); 2].map(|()| store.locks().lock("job").once_for("monday").retry());
    let run = started(&first).await;
    store.script(Call::ReplaceRuns, [Disturbance::Delay(2 * SECOND)]);
    let retry = async {
        let start = second.start().await.unwrap();
        assert!(matches!(&start, Start::Skipped(run) if run.outcome == RunOutcome::Succeeded), "{start:?}");
    };
    interrupted(run.succeed(), retry).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn grant_after_the_next_planned_time_starts_no_run() {
    let store = store();
    let locks = store.builder().call_timeout(5 * MINUTE).ttl(10 * MINUTE).build();
    store.script(Call::Request, [Disturbance::Delay(2 * MINUTE)]);
    let start = locks.lock("job").on_schedule(schedule("* * * * *", "UTC")).try_start().await.unwrap();
    assert!(start.is_none(), "{start:?}");
}

#[tokio::test(start_paused = true)]
async fn run_needs_its_further_locks() {
    let store = TestStore::new();
    let locks = store.locks();
    let job = locks.lock("job").wait(SECOND).once_for("monday").also(locks.lock("table"));
    let other = locks.lock("table").acquire().await.unwrap();
    assert!(job.try_start().await.unwrap().is_none());
    assert_eq!(job.start().await.unwrap_err().kind(), ErrorKind::Contended);
    other.release().await.unwrap();
    let run = started(&job).await;
    assert!(store.lose("table", LossReason::NotHeld));
    assert_eq!(run.check(), Err(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn cancelled_work_of_a_repeating_job_is_dropped_before_the_release() {
    let store = store();
    let job = store.locks().lock("job").on_schedule(schedule("0 * * * *", "UTC")).catch_up();
    let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(job.repeat(move |_| {
        let (observer, resource) = tokio::sync::oneshot::channel::<()>();
        started.send(observer).unwrap();
        async move {
            let _resource = resource;
            pending::<Result<(), String>>().await
        }
    }));
    let observer = starts.recv().await.unwrap();
    sleep(SECOND).await;
    store.script(Call::Release, [Disturbance::DelayReply(2 * SECOND)]);
    assert!(store.lose("job", LossReason::Expired));
    sleep(SECOND).await;
    assert!(observer.is_closed(), "the work still has its resource");
}

#[tokio::test(start_paused = true)]
async fn job_that_was_paused_between_the_first_read_and_the_grant_is_skipped() {
    let store = store();
    let locks = store.locks();
    let job = locks.lock("job").on_schedule(schedule("0 * * * *", "UTC"));
    job.declare().await.unwrap();
    store.script(Call::Request, [Disturbance::Delay(2 * SECOND)]);
    let pause = async { assert!(locks.pause_job("job", MINUTE).await.unwrap()) };
    let start = interrupted(job.try_start(), pause).await.unwrap();
    assert!(matches!(start, Some(Start::Skipped(_))), "{start:?}");
}

#[tokio::test(start_paused = true)]
async fn break_that_is_noticed_while_the_outcome_is_written_is_reported() {
    let store = TestStore::new();
    let run = started(&store.locks().lock("job").once_for("monday")).await;
    store.script(Call::ReplaceRuns, [Disturbance::Delay(2 * SECOND)]);
    let ended = interrupted(run.succeed(), async { assert!(store.lose("job", LossReason::NotHeld)) }).await;
    assert_eq!(ended.unwrap_err().loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn start_with_an_unconfirmed_record_respects_the_run_of_another_host() {
    let store = store();
    let [slow, fast] = [(); 2].map(|()| job(&store, "0 * * * *"));
    store.script(Call::ReplaceRuns, [Disturbance::Hang]);
    let other_run = async {
        assert!(store.lose("job", LossReason::Expired));
        started(&fast).await.succeed().await.unwrap();
    };
    let start = interrupted(slow.start(), other_run).await.unwrap();
    assert!(matches!(start, Start::Skipped(_)), "{start:?}");
}

#[tokio::test(start_paused = true)]
async fn retry_that_never_begins_restores_the_failed_attempt() {
    let store = store();
    let lock = store.locks().lock("job").wait(2 * SECOND);
    let job = lock.on_schedule(schedule("0 * * * *", "UTC")).max_attempts(2).retry_delay(SECOND);
    started(&job).await.fail("broken").await.unwrap();
    sleep(MINUTE).await;
    store.script(Call::ReplaceRuns, [Disturbance::LoseReply]);
    interrupted(job.start(), async { assert!(store.lose("job", LossReason::Expired)) }).await.unwrap_err();
    assert_eq!(started(&job).await.attempt(), 2);
}

#[tokio::test(start_paused = true)]
async fn day_that_another_host_ran_by_its_id_is_skipped() {
    let locks = store().locks();
    started(&locks.lock("job").once_for("2027-03-01")).await.succeed().await.unwrap();
    assert!(matches!(locks.lock("job").once_per(Period::DAY).start().await.unwrap(), Start::Skipped(_)));
}

#[tokio::test(start_paused = true)]
async fn success_outweighs_a_later_failure_of_the_same_period() {
    let store = store();
    let job = |id| store.locks().lock("job").once_for(id).retry();
    started(&job("monday")).await.succeed().await.unwrap();
    started(&job("tuesday")).await.fail("broken").await.unwrap();
    let name = LockName::new("job").unwrap();
    let stored = store.read_runs(&name).await.unwrap().unwrap();
    let text = stored.text.replace("tuesday", "monday");
    assert!(store.replace_runs(&name, None, Some(&stored), Some(&text)).await.unwrap());
    assert!(matches!(job("monday").start().await.unwrap(), Start::Skipped(_)));
}
