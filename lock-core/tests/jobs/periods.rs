//! Jobs that run once per period.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use lock_core::testing::{Call, Disturbance, Faulty, Mix, TestStore};
use lock_core::{
    ErrorKind, Guarantees, Guard, Job, Locks, LossReason, MemoryStore, Period, Run, RunOutcome, RunRecord, Start,
};
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, pairs};

async fn started<G: Guard>(job: &Job<G>) -> Run<G> {
    match job.start().await.unwrap() {
        Start::Started(run) => run,
        Start::Skipped(run) => panic!("skipped for {run:?}"),
    }
}

async fn runs<G: Guard>(job: &Job<G>) -> bool {
    job.run_once(async |_| Ok::<_, ()>(())).await.unwrap().into_option().is_some()
}

async fn outcomes<G: Guard>(locks: &Locks<G>) -> Vec<(u32, RunOutcome)> {
    locks.runs("job").await.unwrap().iter().map(|run| (run.attempt, run.outcome)).collect()
}

#[tokio::test(start_paused = true)]
async fn period_runs_once_however_its_run_ends() {
    for (a, b) in pairs() {
        let job = |locks: &Locks, id| locks.lock("job").once_for(id);
        assert_eq!(
            job(&a, "ok").run_once(async |run| Ok::<_, ()>(run.period().len())).await.unwrap().into_option(),
            Some(Ok(2))
        );
        assert_eq!(
            job(&a, "error").run_once(async |_| Err::<(), _>("S3CRET")).await.unwrap().into_option(),
            Some(Err("S3CRET"))
        );
        let panics = job(&a, "panic");
        let work = async |_: &Run| -> Result<(), ()> { panic!("the work") };
        assert!(tokio::spawn(async move { panics.run_once(work).await }).await.unwrap_err().is_panic());
        let limited = a.lock("job").at_most(SECOND).once_for("limit");
        assert_eq!(
            limited.run_once(async |_| pending::<Result<(), ()>>().await).await.unwrap_err().kind(),
            ErrorKind::Lost
        );
        drop(started(&job(&a, "dropped")).await);
        sleep(SECOND).await;

        for id in ["ok", "error", "panic", "limit", "dropped"] {
            assert!(!runs(&job(&b, id)).await, "{id}");
        }
        let (failed, shown) = ((1, RunOutcome::Failed), outcomes(&b).await);
        assert_eq!(shown, [(1, RunOutcome::Abandoned), failed, failed, failed, (1, RunOutcome::Succeeded)]);
        assert!(!format!("{:?}", b.runs("job").await).contains("S3CRET"));

        for id in ["ok", "error", "panic", "limit", "dropped"] {
            assert_eq!(runs(&job(&b, id).retry()).await, id != "ok", "{id}");
            assert!(!runs(&job(&a, id).retry()).await, "{id}");
        }
        assert_eq!(outcomes(&a).await[0], (2, RunOutcome::Succeeded));
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_stops_once_its_period_is_started() {
    let (a, b) = pairs().remove(0);
    let earlier = started(&a.lock("job").once_for("monday")).await;
    let [first, second] = [&a, &b].map(|locks| {
        let job = locks.lock("job").once_for("tuesday");
        tokio::spawn(async move { job.start().await.unwrap() })
    });
    sleep(10 * SECOND).await;
    assert!(b.lock("job").once_for("tuesday").try_start().await.unwrap().is_none());
    earlier.succeed().await.unwrap();
    let (Start::Started(_run), Start::Skipped(seen)) = (first.await.unwrap(), second.await.unwrap()) else { panic!() };
    assert_eq!((seen.period.as_str(), seen.outcome), ("tuesday", RunOutcome::Running));
}

#[tokio::test(start_paused = true)]
async fn wrong_host_clock_blocks_no_other_period() {
    let (a, b) = pairs().remove(0);
    assert!(runs(&a.lock("job").once_for("2999-01-01")).await);
    assert!(runs(&b.lock("job").once_per(Period::MONTH)).await);
    for id in 0..2 * RunRecord::KEPT {
        assert!(runs(&a.lock("job").once_for(id.to_string())).await);
    }
    assert_eq!(outcomes(&b).await.len(), RunRecord::KEPT);
}

#[tokio::test(start_paused = true)]
async fn cancelling_restores_the_previous_attempt() {
    let (a, b) = pairs().remove(0);
    let job = a.lock("job").hold_at_least(100 * SECOND).once_for("monday").retry();
    started(&job).await.cancel().await.unwrap();
    assert_eq!(outcomes(&b).await, []);
    started(&b.lock("job").wait(SECOND).once_for("monday")).await.fail(&"é".repeat(500)).await.unwrap();
    started(&job).await.cancel().await.unwrap();
    assert_eq!(outcomes(&b).await, [(1, RunOutcome::Failed)]);
    assert_eq!(b.runs("job").await.unwrap()[0].reason.len(), RunRecord::MAX_TEXT_BYTES);
}

#[tokio::test(start_paused = true)]
async fn lost_reply_neither_skips_nor_repeats_the_run() {
    for lost in [Disturbance::FailApplied, Disturbance::LoseReply, Disturbance::ApplyLate(SECOND), Disturbance::Fail] {
        let store = TestStore::new();
        store.script(Call::ReplaceRuns, [lost; 3]);
        assert!(runs(&store.locks().lock("job").once_for("monday").retry()).await, "{lost:?}");
        store.late_calls_end().await;
        assert_eq!(outcomes(&store.locks()).await, [(1, RunOutcome::Succeeded)], "{lost:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_outcome_counts_unless_another_attempt_began() {
    let store = TestStore::new();
    let job = |id| store.locks().lock("job").once_for(id).retry();
    let run = started(&job("monday")).await;
    assert!(store.lose("job", LossReason::Expired));
    assert_eq!(run.succeed().await.unwrap_err().kind(), ErrorKind::Lost);
    assert!(!runs(&job("monday")).await);

    let paused = started(&job("tuesday")).await;
    assert!(store.lose("job", LossReason::Expired));
    let _retry = started(&job("tuesday")).await;
    paused.succeed().await.unwrap_err();
    assert_eq!(outcomes(&store.locks()).await[0], (2, RunOutcome::Running));
}

#[tokio::test(start_paused = true)]
async fn no_work_starts_without_its_record() {
    let store = TestStore::new();
    store.always(Call::ReplaceRuns, Disturbance::Fail);
    let (job, began) = (store.locks().lock("job").ttl(5 * SECOND).once_for("monday"), Instant::now());
    assert_eq!(job.start().await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(began.elapsed() < 10 * SECOND);
    store.heal();
    assert!(matches!(job.try_start().await.unwrap(), Some(Start::Started(_))));
}

#[tokio::test(start_paused = true)]
async fn no_period_runs_twice_under_random_faults() {
    let mut completed = 0;
    for seed in 0..30 {
        let store = Faulty::random(Arc::new(MemoryStore::new()), seed, Mix::new(30, 8 * SECOND));
        let counts = Arc::new([const { AtomicU32::new(0) }; 10]);
        let mut hosts = tokio::task::JoinSet::new();
        for _ in 0..3 {
            let (locks, counts) = (Locks::builder_of(store.clone()).ttl(10 * SECOND).build(), counts.clone());
            hosts.spawn(async move {
                for (period, count) in counts.iter().enumerate() {
                    if let Ok(Start::Started(run)) = locks.lock("job").once_for(period.to_string()).start().await {
                        count.fetch_add(1, Ordering::Relaxed);
                        let _ = run.succeed().await;
                    }
                }
            });
        }
        hosts.join_all().await;
        let counts = counts.each_ref().map(|count| count.load(Ordering::Relaxed));
        assert!(counts.iter().all(|count| *count <= 1), "seed {seed}: {counts:?}");
        completed += counts.iter().sum::<u32>();
    }
    assert!(completed > 200, "{completed}");
}

#[tokio::test]
async fn pruning_keeps_running_jobs_and_current_periods() {
    let (a, b) = pairs().remove(0);
    assert!(runs(&a.lock("old").once_for("monday")).await);
    assert!(runs(&a.lock("current").once_per("100y".parse().unwrap())).await);
    let _running = started(&a.lock("running").once_for("monday")).await;
    assert_eq!(b.prune_runs(3600 * SECOND).await.unwrap(), 0);
    assert_eq!(b.prune_runs(std::time::Duration::ZERO).await.unwrap(), 1);
    for (name, left) in [("old", 0), ("current", 1), ("running", 1)] {
        assert_eq!(b.runs(name).await.unwrap().len(), left, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn unsupported_store_and_invalid_id_are_refused() {
    let locks = TestStore::like(Guarantees::NONE).builder().build();
    let refused = locks.lock("job").once_per(Period::DAY).start().await.unwrap_err();
    assert!(refused.kind() == ErrorKind::TooWeak && refused.to_string().contains("run records"), "{refused}");
    for id in [String::new(), "a\nb".to_owned(), "x".repeat(201)] {
        let refused = TestStore::new().locks().lock("job").once_for(id).start().await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::InvalidConfig);
    }
}

#[test]
#[cfg(feature = "blocking")]
fn blocking_job_is_retried_until_it_succeeds() {
    let locks = Locks::new(MemoryStore::new()).blocking();
    let job = locks.lock("job").once_for("monday").retry();
    let work = |run: &Run| if run.attempt() == 1 { Err(()) } else { Ok(()) };
    assert_eq!([(); 3].map(|()| job.run_once(work).unwrap().into_option()), [Some(Err(())), Some(Ok(())), None]);
    assert!(locks.clear_run("job", "monday").unwrap());
    assert_eq!(job.run_or_skip(work).unwrap().into_option(), Some(Err(())));
}
