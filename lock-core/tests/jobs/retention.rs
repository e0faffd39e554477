//! How the schedules of a name share its records, in paused time.

use lock_core::testing::TestStore;
use lock_core::{JobState, Period, RunRecord};
use tokio::time::sleep;

use crate::jobs::helpers::{HOUR, MINUTE, add_line, health, hourly, job, marks, schedule, start, store, succeed, time};
use crate::jobs::steering::{repeat_for, skip};

async fn records_of(store: &TestStore, text: &str) -> usize {
    let runs = store.locks().runs("job").await.unwrap();
    runs.iter().filter(|run| run.schedule.as_deref() == Some(text)).count()
}

#[tokio::test(start_paused = true)]
async fn ended_schedules_keep_only_their_last_run() {
    for is_declared in [true, false] {
        let store = store();
        for (old, new) in [("10 * * * *", "15 * * * *"), ("15 * * * *", "20 * * * *")] {
            repeat_for(25 * 60, job(&store, old)).await;
            let old = schedule(old, "UTC");
            if is_declared {
                job(&store, new).declare_replacing(&old).await.unwrap();
            } else {
                assert!(store.locks().retire_job("job", Some(&old)).await.unwrap());
            }
        }
        repeat_for(70 * 60, job(&store, "20 * * * *")).await;
        assert_eq!(records_of(&store, "20 * * * *").await, RunRecord::KEPT - 2, "declared: {is_declared}");
        assert_eq!(records_of(&store, "10 * * * *").await, 1);
        assert!(marks(&store).await.iter().all(|state| *state == JobState::Succeeded));
        assert_eq!(
            health(&store).await.consecutive_runs().last().unwrap().scheduled_time,
            Some(time("2027-03-03T13:20Z"))
        );
        assert!(health(&store).await.problem_since(time("2027-03-01T00:00Z")).is_none(), "declared: {is_declared}");

        let error = job(&store, "10 * * * *").at(time("2027-03-01T09:10Z")).start().await.unwrap_err();
        assert!(error.to_string().contains("may have run"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn spellings_of_a_schedule_have_one_share() {
    let store = store();
    for (text, hours) in [("@hourly", 30), ("0 * * * *", 40)] {
        for _ in 0..hours {
            succeed(job(&store, text)).await;
            sleep(HOUR).await;
        }
    }
    assert_eq!(records_of(&store, "0 * * * *").await, 40);
}

#[tokio::test(start_paused = true)]
async fn frequent_schedule_evicts_nothing_from_another_history() {
    let store = store();
    repeat_for(72 * 60, job(&store, "30 2 * * *")).await;
    job(&store, "@yearly").declare_replacing(&schedule("30 2 * * *", "UTC")).await.unwrap();
    add_line(&store, "10 * * * *").await;
    repeat_for(70 * 60, job(&store, "10 * * * *")).await;
    assert_eq!(records_of(&store, "30 2 * * *").await, 3);
}

#[tokio::test(start_paused = true)]
async fn undo_repeats_no_run_after_a_frequent_successor_has_filled_the_records() {
    let store = store();
    succeed(job(&store, "@monthly")).await;
    hourly(&store).declare_replacing(&schedule("@monthly", "UTC")).await.unwrap();
    repeat_for(70 * 60 + 5, hourly(&store)).await;
    job(&store, "@monthly").declare_replacing(&schedule("0 * * * *", "UTC")).await.unwrap();
    assert_eq!(skip(job(&store, "@monthly")).await.attempt, 1);
}

#[tokio::test(start_paused = true)]
async fn last_failure_outlasts_later_runs_and_keeps_its_time() {
    for (has_ids, is_abandoned) in [(false, false), (false, true), (true, false), (true, true)] {
        let store = store();
        let job = |id: u32| if has_ids { store.locks().lock("job").once_for(id.to_string()) } else { hourly(&store) };
        let run = start(job(0)).await;
        if is_abandoned {
            drop(run);
        } else {
            run.fail("broken").await.unwrap();
        }
        for id in 1..80 {
            sleep(HOUR).await;
            succeed(job(id)).await;
        }
        let status = health(&store).await;
        assert_eq!(status.state, JobState::Succeeded);
        assert!(status.problem_since(time("2027-03-01T03:00Z")).is_some(), "{status:?}");
        assert!(status.problem_since(time("2027-03-01T05:00Z")).is_none(), "{status:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn pause_that_is_renewed_many_times_causes_no_miss() {
    // Renewed early, several times in each period, and a little late.
    for (has_planned_times, every, length) in [(true, 60, 90), (true, 20, 30), (false, 20, 30), (true, 60, 59)] {
        let store = store();
        succeed(if has_planned_times { hourly(&store) } else { store.locks().lock("job").once_per(Period::HOUR) })
            .await;
        sleep(30 * MINUTE).await;
        for _ in 0..100 {
            assert!(store.locks().pause_job("job", length * MINUTE).await.unwrap());
            sleep(every * MINUTE).await;
        }
        let marks = marks(&store).await;
        assert!(!marks.contains(&JobState::Missed), "{length} minutes every {every}: {marks:?}");
    }
}
