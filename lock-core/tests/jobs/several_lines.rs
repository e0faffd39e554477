//! Names for which version 0.2.0 has stored several active schedules, in paused time. Day 1 is a Monday.

use lock_core::ErrorKind;
use lock_core::testing::TestStore;

use crate::jobs::edits::{cron, line, midnight, passes_check};
use crate::jobs::helpers::{HOUR, add_line, job, schedule, start};

const DAILY: &str = "0 3 * * *";
const WEEKLY: &str = "0 4 * * 0";

async fn store_with_two_lines() -> TestStore {
    let store = TestStore::new().at_time(midnight(6));
    job(&store, DAILY).declare().await.unwrap();
    add_line(&store, WEEKLY).await;
    store
}

#[tokio::test(start_paused = true)]
async fn stored_lines_lose_no_run_and_each_stays_monitored() {
    let store = store_with_two_lines().await;
    assert_eq!(cron(&store, &[line(DAILY, 6..=8), line(WEEKLY, 6..=8)]).await, "6@03 7@03 7@04 8@03");
    for text in [DAILY, WEEKLY] {
        job(&store.clone().at_time(midnight(9)), text).declare().await.unwrap();
    }
    let runs = cron(&store, &[line(DAILY, 9..=14), line(WEEKLY, 9..=14)]).await;
    assert_eq!(runs, "9@03 10@03 11@03 12@03 13@03 14@03 14@04");
    assert!(passes_check(&store, 14).await);

    cron(&store, &[line(DAILY, 15..=22)]).await;
    assert!(!passes_check(&store, 22).await);
}

#[tokio::test(start_paused = true)]
async fn further_schedule_takes_the_place_of_neither_line() {
    let store = store_with_two_lines().await;
    let lines = [line("0 2 * * *", 6..=7), line(DAILY, 6..=7), line(WEEKLY, 6..=7)];
    assert_eq!(cron(&store, &lines).await, "6@02 6@03 7@02 7@03 7@04");
}

#[tokio::test(start_paused = true)]
async fn stored_line_ends_no_failure_of_the_other() {
    let store = store_with_two_lines().await;
    cron(&store, &[line(DAILY, 6..=6)]).await;
    start(job(&store.clone().at_time(midnight(7) + 3 * HOUR), DAILY)).await.fail("broken").await.unwrap();
    assert_eq!(cron(&store, &[line(WEEKLY, 7..=7)]).await, "7@04");
    let statuses = store.clone().at_time(midnight(8)).locks().job_health("job", None).await.unwrap();
    assert_eq!(statuses.iter().map(|status| status.state.is_healthy()).collect::<Vec<_>>(), [true, false]);
}

#[tokio::test(start_paused = true)]
async fn name_is_one_job_once_its_second_line_is_retired() {
    let store = store_with_two_lines().await;
    cron(&store, &[line(DAILY, 6..=7), line(WEEKLY, 6..=7)]).await;
    let operator = store.clone().at_time(midnight(8)).locks();
    assert!(operator.retire_job("job", Some(&schedule(WEEKLY, "UTC"))).await.unwrap());
    assert_eq!(cron(&store, &[line(DAILY, 8..=8), line("0 5 * * 1-5", 8..=9)]).await, "8@03 9@05");
    assert!(passes_check(&store, 9).await);
}

#[tokio::test(start_paused = true)]
async fn declaration_beyond_the_limit_is_refused_and_ends_no_line() {
    let store = store_with_two_lines().await;
    for minute in 0..22 {
        job(&store, &format!("{minute} 5 * * *")).declare().await.unwrap();
    }
    let error = job(&store, "0 6 * * *").declare().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    assert_eq!(store.locks().job_health("job", None).await.unwrap().len(), 24);
}
