//! Lines that are edited, or added to a name that has one, in paused time. Day 1 is a Monday.

use std::ops::RangeInclusive;
use std::time::SystemTime;

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::{JobState, Period, Start};
use tokio::time::sleep;
use tracing::Level;

use crate::events::logged;
use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, MINUTE, health, hourly, job, schedule, start, store, succeed, time};
use crate::jobs::steering::{repeat_for, skip, store_with_a_run};

const TWO: &str = "0 2 * * *";
const THREE: &str = "0 3 * * *";
const FOUR: &str = "0 4 * * *";
const WEEKLY: &str = "0 4 * * 0";

pub(crate) fn midnight(day: u32) -> SystemTime {
    time("2027-02-28T00:00Z") + day * 24 * HOUR
}

/// A crontab's line, in the zone of its host, and the days in UTC on which cron starts it.
pub(crate) struct Line {
    pub(crate) text: &'static str,
    pub(crate) zone: &'static str,
    pub(crate) days: RangeInclusive<u32>,
}

pub(crate) fn line(text: &'static str, days: RangeInclusive<u32>) -> Line {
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

/// The state of the job, which must have one schedule.
async fn state_at(store: &TestStore, time: SystemTime) -> JobState {
    let statuses = store.clone().at_time(time).locks().job_health("job", None).await.unwrap();
    assert_eq!(statuses.len(), 1, "{statuses:?}");
    statuses[0].state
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
async fn edit_of_the_days_or_the_frequency_repeats_no_run() {
    check(&[line("0 9 * * *", 1..=2), line("0 11 * * 1-5", 2..=4)], "1@09 2@09 3@11 4@11", true).await;
    check(&[line("0 */6 * * *", 1..=1), line("0 */12 * * *", 2..=2)], "1@00 1@06 1@12 1@18 2@00 2@12", true).await;

    // The hosts differ at a time that both lines plan.
    let store = store();
    succeed(job(&store, "*/5 * * * *")).await;
    skip(job(&store, "*/10 * * * *")).await;
    sleep(5 * MINUTE).await;
    assert_eq!(repeat_for(30, job(&store, "*/10 * * * *")).await, ["03:10", "03:20", "03:30"]);
    assert!(health(&store).await.problem_since(midnight(0)).is_none());
}

#[tokio::test(start_paused = true)]
async fn edit_by_half_a_day_leaves_no_date_without_a_run() {
    check(&[line("0 21 * * *", 1..=2), line("0 9 * * *", 3..=4)], "1@21 2@21 3@09 4@09", true).await;
}

#[tokio::test(start_paused = true)]
async fn old_line_that_goes_on_starting_repeats_no_run() {
    check(&[line(THREE, 1..=4), line(FOUR, 2..=5)], "1@03 2@03 3@03 4@03 5@04", true).await;
    // An undo is another edit.
    check(&[line(THREE, 1..=1), line(FOUR, 2..=2), line(THREE, 3..=4)], "1@03 2@04 3@03 4@03", true).await;
}

#[tokio::test(start_paused = true)]
async fn slow_rollout_is_contested_only_while_both_lines_start() {
    let store = TestStore::new();
    cron(&store, &[line(THREE, 1..=2), line(FOUR, 2..=2)]).await;
    assert_eq!(state_at(&store, midnight(3)).await, JobState::Succeeded);
    cron(&store, &[line(THREE, 3..=3), line(FOUR, 3..=3)]).await;
    // The old line may still start within its grace.
    assert_eq!(state_at(&store, midnight(4) + 3 * HOUR + 4 * MINUTE).await, JobState::Contested);
    assert_eq!(state_at(&store, midnight(4) + 3 * HOUR + 6 * MINUTE).await, JobState::Succeeded);

    // A later undo does not bring the alert back.
    cron(&store, &[line(FOUR, 4..=6), line(THREE, 7..=7)]).await;
    assert_eq!(state_at(&store, midnight(7) + 3 * HOUR + 30 * MINUTE).await, JobState::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn trial_with_a_typo_raises_no_alert_and_hides_no_miss() {
    let store = TestStore::new();
    cron(&store, &[line(THREE, 1..=3)]).await;
    skip(job(&store.clone().at_time(midnight(3) + 14 * HOUR), "0 3 1 * *")).await;
    assert_eq!(cron(&store, &[line(THREE, 4..=6)]).await, "4@03 5@03 6@03");
    assert_eq!(state_at(&store, midnight(7)).await, JobState::Succeeded);
    assert_eq!(state_at(&store, midnight(8)).await, JobState::Missed);
}

#[test]
fn second_line_says_so_at_each_lost_run_and_fails_the_check() {
    for (first, second, planned, lost) in
        [(THREE, WEEKLY, 18, 2), ("0 3 * * 1-5", "0 5 * * 6,0", 16, 4), ("0 9 * * *", "30 17 * * *", 32, 16)]
    {
        let log = logged(Level::WARN, async {
            let store = TestStore::new();
            let runs = cron(&store, &[line(first, 1..=16), line(second, 1..=16)]).await;
            assert_eq!(runs.split(' ').count(), planned - lost, "{runs}");
            assert_eq!(state_at(&store, midnight(17)).await, JobState::Contested, "{second}");
        });
        let is_helpful = |line: &&str| line.contains("a name has one schedule") && line.contains("its own name");
        assert_eq!(log.lines().filter(is_helpful).count(), lost, "{log}");
    }
}

#[tokio::test(start_paused = true)]
async fn declaration_with_another_schedule_is_an_edit() {
    let store = TestStore::new();
    cron(&store, &[line(THREE, 1..=2)]).await;
    job(&store.clone().at_time(midnight(2) + 3 * HOUR + 30 * MINUTE), FOUR).declare().await.unwrap();
    assert_eq!(cron(&store, &[line(FOUR, 2..=4)]).await, "3@04 4@04");
    assert!(passes_check(&store, 4).await);
}

#[tokio::test(start_paused = true)]
async fn contest_outlasts_a_deployment_but_not_a_replacement() {
    let store = TestStore::new();
    cron(&store, &[line(THREE, 1..=16), line(WEEKLY, 1..=16)]).await;
    let operator = store.clone().at_time(midnight(17));
    for text in [WEEKLY, THREE] {
        job(&operator, text).declare().await.unwrap();
        sleep(MINUTE).await;
    }
    assert_eq!(state_at(&store, midnight(17) + HOUR).await, JobState::Contested);
    job(&operator, THREE).declare_replacing(&schedule(WEEKLY, "UTC")).await.unwrap();
    assert_eq!(state_at(&store, midnight(17) + HOUR).await, JobState::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn period_and_ids_leave_the_schedule_alone() {
    let store = TestStore::new();
    for day in 6..=15 {
        let expected = if day % 7 == 0 { format!("{day}@04") } else { String::new() };
        assert_eq!(cron(&store, &[line(WEEKLY, day..=day)]).await, expected);
        let locks = store.clone().at_time(midnight(day) + 15 * HOUR).locks();
        succeed(locks.lock("job").once_per(Period::DAY)).await;
        succeed(locks.lock("job").once_for(day.to_string())).await;
    }
    assert!(passes_check(&store, 15).await);
}

#[test]
fn longer_period_warns_once_however_often_it_is_started() {
    let log = logged(Level::WARN, async {
        let store = TestStore::new();
        let job_at = |period: &str, hour: u32| {
            let locks = store.clone().at_time(midnight(1) + hour * HOUR).locks();
            locks.lock("job").once_per(period.parse().unwrap())
        };
        succeed(job_at("1d", 1)).await;
        for hour in 2..48 {
            skip(job_at("1w", hour)).await;
        }
    });
    assert_eq!(log.matches("a name has one schedule").count(), 1, "{log}");
}

#[test]
fn period_that_loses_its_run_warns_after_a_declaration() {
    let log = logged(Level::WARN, async {
        let store = TestStore::new();
        let job_on = |period: &str, day: u32| {
            let locks = store.clone().at_time(midnight(day) + HOUR).locks();
            locks.lock("job").once_per(period.parse().unwrap())
        };
        // The run on Saturday 1 May stands for the week that begins two days later.
        succeed(job_on("1mo", 62)).await;
        job_on("1w", 63).declare().await.unwrap();
        skip(job_on("1w", 64)).await;
    });
    assert_eq!(log.matches("a name has one schedule").count(), 1, "{log}");
}

#[test]
fn period_whose_run_has_failed_on_the_old_schedule_warns() {
    let log = logged(Level::WARN, async {
        let store = TestStore::new();
        let job_on = |period: &str, day: u32| {
            let locks = store.clone().at_time(midnight(day) + HOUR).locks();
            locks.lock("job").once_per(period.parse().unwrap())
        };
        start(job_on("1d", 1)).await.fail("broken").await.unwrap();
        job_on("1w", 2).declare().await.unwrap();
        skip(job_on("1w", 3)).await;
    });
    assert_eq!(log.matches("a name has one schedule").count(), 1, "{log}");
}

#[test]
fn period_warns_once_if_a_later_run_of_the_old_schedule_has_done_its_work() {
    let log = logged(Level::WARN, async {
        let store = TestStore::new();
        let job_on = |name: &str, period: &str, day: u32| {
            let locks = store.clone().at_time(midnight(day) + HOUR).locks();
            locks.lock(name).once_per(period.parse().unwrap())
        };
        // The week of 29 March stands for April, but April's own run was on the 5th.
        succeed(job_on("weekly", "1w", 29)).await;
        succeed(job_on("weekly", "1w", 36)).await;
        for day in 38..42 {
            skip(job_on("weekly", "1mo", day)).await;
        }

        start(job_on("daily", "1d", 1)).await.fail("broken").await.unwrap();
        succeed(job_on("daily", "1d", 2)).await;
        for day in 3..7 {
            skip(job_on("daily", "1mo", day)).await;
        }
    });
    assert_eq!(log.matches("a name has one schedule").count(), 2, "{log}");
}

#[tokio::test(start_paused = true)]
async fn period_takes_the_place_of_another_period() {
    let store = TestStore::new();
    for (day, period) in [(6, "1d"), (7, "1d"), (8, "1w"), (15, "1w")] {
        let locks = store.clone().at_time(midnight(day) + 15 * HOUR).locks();
        succeed(locks.lock("job").once_per(period.parse().unwrap())).await;
    }
    assert_eq!(state_at(&store, midnight(18)).await, JobState::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn period_in_which_a_change_is_declared_runs_once() {
    for (old, new, is_covered) in [("1w", "1d", false), ("1mo", "1w", false), ("1w", "1mo", true)] {
        let store = TestStore::new();
        let job_at = |period: &str, day: u32, hour: u32| {
            let locks = store.clone().at_time(midnight(day) + hour * HOUR).locks();
            locks.lock("job").once_per(period.parse().unwrap())
        };
        succeed(job_at(old, 1, 15)).await;
        job_at(new, 10, 12).declare().await.unwrap();
        if !is_covered {
            succeed(job_at(new, 10, 15)).await;
        }
        skip(job_at(new, 10, 16)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn loop_catches_up_no_time_that_has_run_or_was_never_planned() {
    let store = TestStore::new();
    cron(&store, &[line(WEEKLY, 7..=7)]).await;
    let wednesday_noon = store.clone().at_time(midnight(10) + 12 * HOUR);
    assert!(repeat_for(1, job(&wednesday_noon, THREE).catch_up()).await.is_empty());

    // The run of 03:00 has lost its record by then.
    let store = TestStore::new().at_time(midnight(1) + 2 * HOUR);
    repeat_for(7 * 60 + 2, job(&store, "*/5 * * * *")).await;
    assert!(repeat_for(1, job(&store, THREE).catch_up()).await.is_empty());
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
async fn run_by_hand_changes_no_schedule() {
    let store = TestStore::new();
    for day in 1..=3 {
        assert_eq!(cron(&store, &[line(THREE, day..=day)]).await, format!("{day}@03"));
        let planned = midnight(day) + 4 * HOUR;
        succeed(job(&store.clone().at_time(planned + SECOND), "0 * * * *").at(planned)).await;
    }
    assert!(passes_check(&store, 3).await);
}

#[tokio::test(start_paused = true)]
async fn job_keeps_one_schedule_after_more_edits_than_it_remembers() {
    let store = TestStore::new().at_time(midnight(1));
    // The last edit returns to a schedule that has a record, but no longer a definition.
    for (day, minute) in (1..).zip((0..30).chain([0])) {
        let now = midnight(day) + 3 * HOUR + minute * MINUTE + SECOND;
        succeed(job(&store.clone().at_time(now), &format!("{minute} 3 * * *"))).await;
        assert_eq!(state_at(&store, now + HOUR).await, JobState::Succeeded, "day {day}");
    }
}
