//! The failures that a job keeps beyond its recent records, in paused time.

use std::ops::Range;

use lock_core::testing::TestStore;
use lock_core::{CarryOver, FencedGuard, Job, JobState, MemoryDriver, Period, Registry, RunRecord, Start, StoredRuns};
use tokio::time::sleep;

use crate::jobs::helpers::{HOUR, health, hourly, job, rewrite, start, store, stored, succeed, time};
use crate::jobs::many_ids::{import, pass};
use crate::jobs::steering::skip;

const OLD_FAILURES: usize = 4;
const FIRST_HOUR: &str = "2027-03-01T03:00Z";

async fn fail(job: Job<FencedGuard>) {
    start(job).await.fail("broken").await.unwrap();
}

async fn fail_ids(store: &TestStore, ids: Range<usize>) {
    for id in ids {
        fail(import(&store.locks(), id)).await;
    }
}

/// The latest first.
async fn failed_periods(store: &TestStore) -> Vec<String> {
    let due_runs = health(store).await.due_runs;
    due_runs.into_iter().filter(|due| due.state == JobState::Failed).map(|due| due.period).collect()
}

#[tokio::test(start_paused = true)]
async fn newest_four_stay_however_later_failures_end() {
    let store = store();
    let locks = store.locks();
    fail_ids(&store, 0..5).await;
    pass(&locks, 5..70).await;
    fail_ids(&store, 70..80).await;
    for id in 70..78 {
        succeed(import(&locks, id).retry()).await;
    }
    succeed(import(&locks, 78).again()).await;
    assert!(locks.clear_run("job", "79").await.unwrap());
    pass(&locks, 80..82).await;

    assert_eq!(failed_periods(&store).await, ["4", "3", "2", "1"]);
    assert_eq!(locks.runs("job").await.unwrap().len(), RunRecord::KEPT + OLD_FAILURES);
    assert_eq!(pass(&locks, 0..79).await, 0);
}

#[tokio::test(start_paused = true)]
async fn start_with_a_slow_clock_drops_no_failure() {
    let store = store();
    fail_ids(&store, 0..1).await;
    pass(&store.locks(), 1..70).await;
    pass(&store.clone().at_time(time("2001-01-01T00:00Z")).locks(), 70..71).await;
    assert_eq!(failed_periods(&store).await, ["0"]);
}

#[tokio::test(start_paused = true)]
async fn crashes_do_not_shorten_a_catch_up_window() {
    for (is_shared, window) in [(false, 64), (true, 32)] {
        let store = store();
        let per_hour = || store.locks().lock("job").once_per(Period::HOUR);
        for hour in 0..80 {
            if is_shared {
                succeed(import(&store.locks(), hour)).await;
            }
            let run = start(per_hour()).await;
            if hour < 10 && hour % 2 == 0 {
                drop(run);
            } else {
                run.succeed().await.unwrap();
            }
            sleep(HOUR).await;
        }
        for hour in 80 - window..80 {
            skip(per_hour().started_at(time(FIRST_HOUR) + hour * HOUR)).await;
        }
        assert_eq!(failed_periods(&store).await.len(), OLD_FAILURES);
    }
}

#[tokio::test(start_paused = true)]
async fn failures_cost_no_missed_period_its_backfill() {
    let store = store();
    // These separate as many ranges as a schedule stores.
    let missed: Vec<u32> = (1..30).step_by(2).collect();
    for hour in 0..110 {
        if [32, 34, 36, 38].contains(&hour) {
            fail(hourly(&store)).await;
        } else if !missed.contains(&hour) {
            succeed(hourly(&store)).await;
        }
        sleep(HOUR).await;
    }
    for hour in missed {
        succeed(hourly(&store).at(time(FIRST_HOUR) + hour * HOUR)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn failure_of_the_latest_time_outlasts_those_of_a_backfill() {
    let store = store();
    let per_hour = || store.locks().lock("job").once_per(Period::HOUR);
    fail(per_hour()).await;
    for back in 1..80 {
        fail(per_hour().started_at(time(FIRST_HOUR) - back * HOUR)).await;
    }
    sleep(HOUR).await;
    let _next = start(per_hour()).await;
    assert_eq!(health(&store).await.state, JobState::Failed);
}

#[tokio::test(start_paused = true)]
async fn text_at_its_size_limit_loses_successes_first() {
    let store = store();
    let locks = store.locks();
    fail_ids(&store, 0..4).await;
    pass(&locks, 4..70).await;
    for (id, host_bytes, expected) in [(70, 2000, &["3", "2", "1", "0"][..]), (71, 15_000, &["3", "2"])] {
        let lengthen = |text: &mut serde_json::Value| {
            for run in text["runs"].as_array_mut().unwrap() {
                run["host"] = "h".repeat(host_bytes).into();
            }
        };
        rewrite(&store, lengthen).await;
        assert_eq!(pass(&locks, id..id + 1).await, 1);
        assert!(stored(&store).await.unwrap().text.len() <= StoredRuns::MAX_BYTES);
        assert_eq!(failed_periods(&store).await, expected);
        assert_eq!(pass(&locks, 0..id).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn each_history_keeps_its_own_apart_from_its_recent_runs() {
    let store = store();
    for hour in 0..44 {
        for job in [job(&store, "@hourly"), import(&store.locks(), hour)] {
            if hour < 10 && hour % 2 == 0 { fail(job).await } else { succeed(job).await }
        }
        sleep(HOUR).await;
    }
    for status in store.locks().job_health("job", None).await.unwrap() {
        assert_eq!(status.due_runs.len(), RunRecord::KEPT / 2 + OLD_FAILURES, "{:?}", status.schedule);
        assert_eq!(status.consecutive_runs().len(), RunRecord::KEPT / 2, "{:?}", status.schedule);
    }
}

#[tokio::test(start_paused = true)]
async fn move_copies_them_and_undoes_no_repair() {
    for deployment in 0..3 {
        let registry = Registry::new().with(MemoryDriver);
        let old_url = format!("memory:old-failures-{deployment}-old");
        let new_url = format!("memory:old-failures-{deployment}-new");
        let old = registry.connect(&old_url).await.unwrap();
        let both = registry.connect(&new_url).move_from(&old_url).await.unwrap();
        let new = registry.connect(&new_url).await.unwrap();
        for id in 0..4 {
            let Start::Started(run) = import(&old, id).start().await.unwrap() else { panic!("{id} was skipped") };
            run.fail("broken").await.unwrap();
        }
        pass(&old, 4..70).await;
        pass(&both, 70..72).await;

        let operator = [&old, &both, &new][deployment];
        assert!(operator.clear_run("job", "3").await.unwrap());
        assert_eq!(pass(operator, 3..4).await, 1);
        assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete());
        assert_eq!(both.carry_over(CarryOver::new()).await.unwrap().copied, 0);
        for locks in [&old, &both, &new] {
            let runs = locks.runs("job").await.unwrap();
            let oldest: Vec<_> = runs[RunRecord::KEPT..].iter().map(|run| run.period.as_str()).collect();
            assert_eq!(oldest, ["2", "1", "0"], "deployment {deployment}");
            assert_eq!(pass(locks, 0..72).await, 0, "deployment {deployment}");
        }
    }
}
