//! Lines that are edited or added without a declaration, in paused time. Day 1 is a Monday.

use std::ops::RangeInclusive;
use std::time::SystemTime;

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{JobState, Period, Start};
use tokio::time::sleep;
use tracing::Level;

use crate::events::logged;
use crate::fixture::SECOND;
use crate::jobs::health::{health, hourly, job, start, store, succeed};
use crate::jobs::schedules::{HOUR, MINUTE, schedule, time};
use crate::jobs::steering::{repeat_for, skip, store_with_a_run};

const TWO: &str = "0 2 * * *";
const THREE: &str = "0 3 * * *";
const FOUR: &str = "0 4 * * *";

pub(crate) fn midnight(day: u32) -> SystemTime {
    time("2027-02-28T00:00Z") + day * 24 * HOUR
}

/// A crontab's line, in the zone of its host, and the days in UTC on which cron starts it.
pub(crate) struct Line {
    pub(crate) text: &'static str,
    pub(crate) zone: &'static str,
    pub(crate) days: RangeInclusive<u32>,
}

fn line(text: &'static str, days: RangeInclusive<u32>) -> Line {
    Line { text, zone: "UTC", days }
}

/// Starts the lines as cron does. Returns the day and hour in UTC of each run, such as `2@03`.
pub(crate) async fn cron(store: &TestStore, lines: &[Line]) -> String {
    let mut starts = Vec::new();
    for line in lines {
        let schedule = schedule(line.text, line.zone);
        let mut planned = schedule.next_after(midnight(*line.days.start()) - SECOND).unwrap();
        while planned < midnight(line.days.end() + 1) {
            starts.push((planned, schedule.clone()));
            planned = schedule.next_after(planned).unwrap();
        }
    }
    starts.sort_by_key(|(planned, _)| *planned);
    let mut runs = Vec::new();
    for (planned, schedule) in starts {
        let host = store.clone().at_time(planned + SECOND);
        if let Start::Started(run) = host.locks().lock("job").on_schedule(schedule).start().await.unwrap() {
            run.succeed().await.unwrap();
            let hours = planned.duration_since(midnight(0)).unwrap().as_secs() / 3600;
            runs.push(format!("{}@{:02}", hours / 24, hours % 24));
        }
    }
    runs.join(" ")
}

/// Whether `jobs --check --since` passes at the end of this day, for all days.
pub(crate) async fn passes_check(store: &TestStore, day: u32) -> bool {
    let monitor = store.clone().at_time(midnight(day + 1) - MINUTE);
    let statuses = monitor.locks().job_health("job", None).await.unwrap();
    statuses.iter().all(|status| status.state.is_healthy() && status.problem_since(midnight(0)).is_none())
}

async fn check(lines: &[Line], runs: &str, passes: bool) {
    let store = TestStore::new();
    assert_eq!(cron(&store, lines).await, runs);
    let last_day = lines.iter().map(|line| *line.days.end()).max().unwrap();
    assert_eq!(passes_check(&store, last_day).await, passes, "{runs}");
}

#[tokio::test(start_paused = true)]
async fn edited_time_neither_repeats_a_run_nor_fails_the_check() {
    // Between the two times, or while the hosts differ for one night.
    check(&[line(THREE, 1..=2), line(FOUR, 2..=4)], "1@03 2@03 3@04 4@04", true).await;
    check(&[line(THREE, 1..=2), line(TWO, 2..=4)], "1@03 2@02 3@02 4@02", true).await;
    // At noon.
    check(&[line(THREE, 1..=2), line(FOUR, 3..=4)], "1@03 2@03 3@04 4@04", true).await;
    check(&[line(THREE, 1..=2), line(TWO, 3..=4)], "1@03 2@03 3@02 4@02", true).await;
    // Twice.
    check(&[line(TWO, 1..=1), line(THREE, 1..=2), line(FOUR, 2..=3)], "1@02 2@03 3@04", true).await;
}

#[tokio::test(start_paused = true)]
async fn edit_is_recognized_whatever_the_days() {
    check(&[line("0 3 1 * *", 1..=1), line("0 4 1 * *", 1..=32)], "1@03 32@04", true).await;
    check(&[line("0 3 * * 1-5", 4..=4), line("0 4 * * 1-5", 4..=8)], "4@03 5@04 8@04", true).await;
    check(&[line("0 3 * * 1-5", 4..=5), line("0 4 * * 1-5", 5..=8)], "4@03 5@03 8@04", true).await;
    check(&[line("0 3,15 * * *", 1..=1), line("0 4,16 * * *", 2..=2)], "1@03 1@15 2@04 2@16", true).await;
}

#[tokio::test(start_paused = true)]
async fn old_line_that_goes_on_starting_is_a_second_one() {
    check(&[line(THREE, 1..=4), line(FOUR, 2..=5)], "1@03 2@03 3@03 3@04 4@03 4@04 5@04", false).await;
    // So an undo needs a declaration.
    check(&[line(THREE, 1..=1), line(FOUR, 2..=2), line(THREE, 3..=4)], "1@03 2@04 3@03 4@03", false).await;
}

#[test]
fn second_line_of_the_same_shape_costs_one_run_and_says_so() {
    for (first, second, runs) in [
        ("0 9 * * *", "30 17 * * *", "1@09 2@09 3@09 3@17 4@09 4@17"),
        ("30 17 * * *", "0 9 * * *", "1@17 2@09 3@09 3@17 4@09 4@17"),
    ] {
        let log = logged(Level::WARN, async { check(&[line(first, 1..=4), line(second, 2..=4)], runs, true).await });
        assert!(log.lines().count() == 1 && log.contains("skips its run for 2027-03-02T17:30"), "{log}");
    }
}

#[tokio::test(start_paused = true)]
async fn declared_second_line_loses_nothing() {
    let store = TestStore::new();
    cron(&store, &[line(THREE, 1..=1)]).await;
    job(&store.clone().at_time(midnight(2)), FOUR).declare().await.unwrap();
    assert_eq!(cron(&store, &[line(THREE, 2..=3), line(FOUR, 2..=3)]).await, "2@03 2@04 3@03 3@04");
    // A third is no edit of either.
    assert_eq!(cron(&store, &[line(TWO, 4..=4), line(THREE, 4..=4), line(FOUR, 4..=4)]).await, "4@02 4@03 4@04");
}

#[tokio::test(start_paused = true)]
async fn second_line_of_another_shape_is_left_alone() {
    check(&[line(THREE, 6..=8), line("0 4 * * 0", 6..=8)], "6@03 7@03 7@04 8@03", true).await;
    check(&[line("0 3 * * 1-5", 5..=8), line("0 5 * * 6,0", 5..=8)], "5@03 6@05 7@05 8@03", true).await;
    check(&[line(THREE, 1..=2), line("0 4,16 * * *", 2..=2)], "1@03 2@03 2@04 2@16", true).await;
    // The first line dies.
    check(&[line("0 3 * * 1-5", 5..=5), line("0 5 * * 6,0", 5..=8)], "5@03 6@05 7@05", false).await;

    let store = store();
    succeed(store.locks().lock("job").once_per(Period::DAY)).await;
    succeed(job(&store, THREE)).await;
}

#[tokio::test(start_paused = true)]
async fn second_line_ends_no_failure_of_the_first() {
    let store = TestStore::new();
    start(job(&store.clone().at_time(midnight(7) + 3 * HOUR), THREE)).await.fail("broken").await.unwrap();
    assert_eq!(cron(&store, &[line("0 4 * * 0", 7..=7)]).await, "7@04");
    assert!(!passes_check(&store, 7).await);
}

#[tokio::test(start_paused = true)]
async fn loop_of_another_shape_hides_no_miss() {
    let store = store();
    let weekly = || job(&store, "0 4 * * 1").catch_up();
    assert!(repeat_for(1, weekly()).await.is_empty());
    assert!(repeat_for(90, job(&store, THREE)).await.is_empty());
    assert!(!store.locks().job_health("job", None).await.unwrap().iter().all(|status| status.state.is_healthy()));
    assert_eq!(repeat_for(1, weekly()).await, ["04:00"]);
}

#[tokio::test(start_paused = true)]
async fn edit_keeps_a_failure_and_the_grace_and_survives_a_lost_reply() {
    let store = store();
    start(hourly(&store).missed_after(30 * MINUTE)).await.fail("broken").await.unwrap();
    sleep(10 * MINUTE).await;
    store.script(Call::ReplaceRuns, [Disturbance::FailApplied]);
    skip(job(&store, "10 * * * *")).await;
    sleep(80 * MINUTE).await;
    let statuses = store.locks().job_health("job", None).await.unwrap();
    assert!(statuses.len() == 1 && statuses[0].state == JobState::Failed, "{statuses:?}");
    succeed(job(&store, "10 * * * *")).await;
    assert_eq!(health(&store).await.state, JobState::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn edited_loop_runs_each_hour_once() {
    let store = store();
    succeed(hourly(&store)).await;
    sleep(5 * MINUTE).await;
    assert_eq!(repeat_for(70, job(&store, "10 * * * *")).await, ["04:10"]);
    assert!(health(&store).await.problem_since(midnight(0)).is_none());

    // This edit moves the run of 04:00 into the past.
    let store = store_with_a_run().await;
    sleep(25 * MINUTE).await;
    assert_eq!(repeat_for(60, job(&store, "50 * * * *").catch_up()).await, ["03:50", "04:50"]);
}

#[tokio::test(start_paused = true)]
async fn two_loops_on_a_new_store_catch_up_nothing() {
    let store = store();
    sleep(55 * MINUTE).await;
    for text in ["0 * * * *", "50 * * * *"] {
        assert!(repeat_for(1, job(&store, text).catch_up()).await.is_empty(), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn undone_edit_repeats_no_run_that_was_caught_up() {
    let store = store_with_a_run().await;
    sleep(25 * MINUTE).await;
    assert_eq!(repeat_for(1, job(&store, "50 * * * *").catch_up()).await, ["03:50"]);
    assert!(repeat_for(1, hourly(&store).catch_up()).await.is_empty());
    assert_eq!(repeat_for(70, hourly(&store).catch_up()).await, ["05:00"]);
}

#[tokio::test(start_paused = true)]
async fn line_that_only_runs_by_hand_is_not_edited() {
    let store = TestStore::new();
    for day in 1..=3 {
        if day > 1 {
            assert_eq!(cron(&store, &[line(THREE, day..=day)]).await, format!("{day}@03"));
        }
        let planned = midnight(day) + 4 * HOUR;
        succeed(job(&store.clone().at_time(planned + SECOND), FOUR).at(planned)).await;
    }
}
