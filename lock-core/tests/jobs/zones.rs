//! Hosts in different time zones, and changes of zone, in paused time. Day 1 is a Monday.

use std::ops::RangeInclusive;

use lock_core::testing::TestStore;
use lock_core::{FencedGuard, Job, Period, Start};
use tokio::time::sleep;

use crate::jobs::edits::{Line, cron, midnight, passes_check};
use crate::jobs::helpers::{HOUR, MINUTE, health, schedule, start, succeed, time};
use crate::jobs::steering::{repeat_for, skip};

const SIX_HOURS: &str = "0 */6 * * *";
const LOS_ANGELES: &str = "America/Los_Angeles";

fn line(text: &'static str, zone: &'static str, days: RangeInclusive<u32>) -> Line {
    Line { text, zone, days }
}

fn job_in(store: &TestStore, text: &str, zone: &str) -> Job<FencedGuard> {
    store.locks().lock("job").on_schedule(schedule(text, zone))
}

#[tokio::test(start_paused = true)]
async fn evenly_spaced_times_run_once_on_hosts_in_two_zones() {
    let store = TestStore::new();
    let both = |days: RangeInclusive<u32>| [line(SIX_HOURS, "UTC", days.clone()), line(SIX_HOURS, LOS_ANGELES, days)];
    assert_eq!(cron(&store, &both(1..=1)).await, "1@00 1@06 1@12 1@18");
    // The host in UTC is down for a day.
    assert_eq!(cron(&store, &[line(SIX_HOURS, LOS_ANGELES, 2..=2)]).await, "2@02 2@08 2@14 2@20");
    assert_eq!(cron(&store, &both(3..=3)).await, "3@02 3@08 3@14 3@20");
    assert!(passes_check(&store, 3).await);
}

#[tokio::test(start_paused = true)]
async fn weekend_covers_no_run_of_another_zone() {
    let store = TestStore::new();
    let lines = [line("0 */6 * * 1-5", "UTC", 5..=5), line("0 */6 * * 1-5", "Asia/Tokyo", 7..=7)];
    assert_eq!(cron(&store, &lines).await, "5@00 5@06 5@12 5@18 7@15 7@21");
}

#[tokio::test(start_paused = true)]
async fn loops_in_two_zones_run_each_period_once_without_a_miss() {
    let store = TestStore::new().at_time(midnight(1) - MINUTE);
    let later = async {
        sleep(HOUR).await;
        repeat_for(22 * 60, job_in(&store, SIX_HOURS, LOS_ANGELES).catch_up()).await
    };
    let (in_utc, in_los_angeles) = tokio::join!(repeat_for(23 * 60, job_in(&store, SIX_HOURS, "UTC")), later);
    assert_eq!((in_utc.len(), in_los_angeles.len()), (4, 0), "{in_utc:?} {in_los_angeles:?}");
    let status = health(&store).await;
    assert!(status.problem_since(midnight(0)).is_none(), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn periods_in_two_zones_do_not_overlap() {
    let store = TestStore::new().at_time(midnight(1) + 7 * HOUR);
    let job = |zone| store.locks().lock("job").once_per("6h".parse::<Period>().unwrap().in_time_zone(zone).unwrap());
    succeed(job("UTC")).await;
    // These periods begin at 02:00, 08:00 and 14:00 UTC.
    skip(job(LOS_ANGELES)).await;
    sleep(2 * HOUR).await;
    skip(job(LOS_ANGELES)).await;
    sleep(6 * HOUR).await;
    succeed(job(LOS_ANGELES)).await;
}

#[tokio::test(start_paused = true)]
async fn declared_change_of_zone_loses_no_run() {
    for (text, zone, runs) in [
        ("0 9-17 * * mon-fri", "Asia/Tokyo", "2@00 2@01 2@02 2@03 2@04 2@05 2@06 2@07 2@08"),
        ("0 9,17 * * *", "Europe/Berlin", "2@08 2@16"),
        (SIX_HOURS, "Asia/Dubai", "2@02 2@08 2@14 2@20"),
    ] {
        let store = TestStore::new();
        cron(&store, &[line(text, "UTC", 1..=1)]).await;
        job_in(&store.clone().at_time(midnight(2) - MINUTE), text, zone).declare().await.unwrap();
        assert_eq!(cron(&store, &[line(text, zone, 2..=2)]).await, runs, "{text}");
        assert!(passes_check(&store, 2).await, "{text}");
    }

    // This time overlaps the last period in UTC.
    let store = TestStore::new().at_time(midnight(1) + 6 * HOUR);
    succeed(job_in(&store, SIX_HOURS, "UTC")).await;
    sleep(HOUR).await;
    job_in(&store, SIX_HOURS, "Europe/Berlin").declare().await.unwrap();
    assert_eq!(health(&store).await.next_run, Some(midnight(1) + 11 * HOUR));
    sleep(4 * HOUR).await;
    succeed(job_in(&store, SIX_HOURS, "Europe/Berlin")).await;
}

#[tokio::test(start_paused = true)]
async fn unevenly_spaced_times_are_not_covered_by_a_night() {
    let store = TestStore::new();
    let lines = [line("0 9-11 * * *", "UTC", 1..=1), line("0 9-11 * * *", "Asia/Tokyo", 2..=2)];
    assert_eq!(cron(&store, &lines).await, "1@09 1@10 1@11 2@00 2@01 2@02");
}

#[tokio::test(start_paused = true)]
async fn period_without_a_zone_takes_that_of_its_job() {
    for (period, zone, first, later, id) in [
        ("1d", "Europe/Berlin", "2027-03-01T23:30Z", "2027-03-02T23:30Z", "2027-03-03"),
        ("6h", "UTC", "2027-03-01T00:00Z", "2027-03-01T08:00Z", "2027-03-01T06:00:00+00:00"),
        ("1mo", "UTC", "2027-01-31T23:00Z", "2027-02-28T23:00Z", "2027-02-01"),
        ("1mo", "America/New_York", "2027-03-01T02:00Z", "2027-04-01T01:00Z", "2027-03-01"),
        ("1h", "Asia/Kolkata", "2027-03-01T00:00Z", "2027-03-01T01:00Z", "2027-03-01T00:30:00+00:00"),
    ] {
        let period: Period = period.parse().unwrap();
        let store = TestStore::new().at_time(time(first));
        succeed(store.locks().lock("job").once_per(period.clone().in_time_zone(zone).unwrap())).await;
        let job = |store: &TestStore| store.locks().lock("job").once_per_in_job_zone(period.clone());
        assert!(matches!(job(&store).start().await.unwrap(), Start::Skipped(_)), "{period} in {zone}");

        let store = store.at_time(time(later));
        let run = start(job(&store)).await;
        assert_eq!(run.period(), id);
        run.succeed().await.unwrap();
        assert_eq!(health(&store).await.schedule.unwrap().time_zone().as_deref(), Some(zone));
    }
}

#[tokio::test(start_paused = true)]
async fn undeclared_change_of_zone_is_no_miss() {
    for (zone, hours) in [("Asia/Dubai", 8), ("Europe/Berlin", 11)] {
        let store = TestStore::new().at_time(midnight(1) + 6 * HOUR);
        succeed(job_in(&store, SIX_HOURS, "UTC")).await;
        sleep((hours - 6) * HOUR).await;
        skip(job_in(&store, SIX_HOURS, zone)).await;
        sleep(6 * HOUR - MINUTE).await;
        assert!(health(&store).await.state.is_healthy(), "{zone}");
        sleep(MINUTE).await;
        succeed(job_in(&store, SIX_HOURS, zone)).await;
        assert!(health(&store).await.problem_since(midnight(0)).is_none(), "{zone}");
    }
}

#[tokio::test(start_paused = true)]
async fn hosts_that_stay_in_two_zones_hide_no_miss() {
    let store = TestStore::new().at_time(midnight(1));
    succeed(job_in(&store, SIX_HOURS, "UTC")).await;
    sleep(18 * HOUR).await;
    for _ in 0..16 {
        succeed(job_in(&store, SIX_HOURS, "UTC")).await;
        sleep(2 * HOUR).await;
        skip(job_in(&store, SIX_HOURS, "Asia/Dubai")).await;
        sleep(4 * HOUR).await;
    }
    succeed(job_in(&store, SIX_HOURS, "UTC")).await;
    assert!(health(&store).await.problem_since(midnight(0)).is_some());
}
