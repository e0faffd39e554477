//! A year of a nightly job on three hosts, with both clock changes, early and late starts, outages and a hung run.

use std::cell::{Cell, RefCell};
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use jiff::ToSpan as _;
use jiff::civil::{Date, date};
use jiff::tz::{AmbiguousOffset, TimeZone};
use lock_core::testing::TestStore;
use lock_core::{FencedGuard, Run, Start};
use tokio::time::{Instant, sleep, sleep_until};

use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, MINUTE, fail_all_calls, schedule};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Night {
    Normal,
    ShortOutage,
    /// The store is down for longer than the hosts wait.
    LongOutage,
    HostsDown,
    Fails,
    Crashes,
    Hangs,
    /// The run of the night before still holds the lock.
    Blocked,
}

fn night(day: usize) -> Night {
    match (day, day % 29) {
        (200, _) => Night::Hangs,
        (201, _) => Night::Blocked,
        (_, 3) => Night::ShortOutage,
        (_, 8) => Night::LongOutage,
        (_, 13) => Night::HostsDown,
        (_, 18) => Night::Fails,
        (_, 23) => Night::Crashes,
        _ => Night::Normal,
    }
}

/// When cron starts the job, computed without the library: at the end of a skipped hour, or in the first pass of a
/// repeated one.
fn planned_time(day: Date, (hour, minute): (i8, i8), zone: &TimeZone) -> SystemTime {
    let ambiguous = zone.to_ambiguous_timestamp(day.at(hour, minute, 0, 0));
    let earlier = ambiguous.earlier().unwrap();
    let is_skipped = matches!(ambiguous.offset(), AmbiguousOffset::Gap { .. });
    if is_skipped { zone.following(earlier).next().unwrap().timestamp() } else { earlier }.try_into().unwrap()
}

async fn simulate(zone_name: &str, time_of_day: (i8, i8)) {
    let (zone, text) = (TimeZone::get(zone_name).unwrap(), format!("{} {} * * *", time_of_day.1, time_of_day.0));
    let times: Vec<_> =
        date(2027, 1, 1).series(1.day()).take(365).map(|day| planned_time(day, time_of_day, &zone)).collect();
    let (origin, began) = (times[0] - HOUR, Instant::now());
    let at = |time: SystemTime| began + time.duration_since(origin).unwrap();
    let store = TestStore::new().at_time(origin);
    let hosts = [origin - SECOND, origin, origin + 2 * SECOND].map(|now| store.clone().at_time(now));
    let hung = RefCell::new(None::<Run<FencedGuard>>);
    let seed = Cell::new(1u64);
    let random = |limit| {
        seed.set(seed.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407));
        (seed.get() >> 33) % limit
    };

    for (day, planned) in times.into_iter().enumerate() {
        let (night, started) = (night(day), RefCell::new(Vec::new()));
        let start = async |host: &TestStore| -> lock_core::Result<()> {
            // Up to 3 s early, on time, or up to 40 minutes late.
            let delay = [random(3), 3, random(2400)][random(3) as usize];
            sleep_until(at(planned - 3 * SECOND + Duration::from_secs(delay))).await;
            let job = host.locks().lock("job").ttl(HOUR).wait(2 * MINUTE).on_schedule(schedule(&text, zone_name));
            let Start::Started(run) = job.start().await? else { return Ok(()) };
            started.borrow_mut().push(run.record().scheduled_time().unwrap());
            sleep(2 * SECOND).await;
            match night {
                Night::Fails => run.fail("broken").await?,
                Night::Crashes => drop(run),
                Night::Hangs => drop(hung.replace(Some(run))),
                _ => run.succeed().await?,
            }
            Ok(())
        };
        let outage = async {
            if let Night::ShortOutage | Night::LongOutage = night {
                fail_all_calls(&store);
                sleep_until(at(planned + if night == Night::ShortOutage { MINUTE } else { HOUR })).await;
                store.heal();
            }
        };
        let starts = hosts.iter().filter(|_| night != Night::HostsDown).map(start);
        let (results, ()) = tokio::join!(join_all(starts), outage);

        let context = format!("day {day} in {zone_name}, {night:?}: {results:?}");
        let is_missed = matches!(night, Night::LongOutage | Night::HostsDown | Night::Blocked);
        assert_eq!(started.take(), if is_missed { vec![] } else { vec![planned] }, "{context}");
        assert!(results.iter().all(|result: &lock_core::Result<()>| result.is_err() == is_missed), "{context}");
        sleep_until(at(planned + 2 * HOUR)).await;
        let status = store.locks().job_health("job", Some(5 * MINUTE)).await.unwrap();
        let is_healthy = matches!(night, Night::Normal | Night::ShortOutage | Night::Hangs);
        assert_eq!(status.iter().map(|job| job.state.is_healthy()).collect::<Vec<_>>(), [is_healthy], "{context}");
        if night == Night::Blocked {
            let run = hung.take().unwrap();
            run.fail("killed").await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn london_runs_each_night_once() {
    simulate("Europe/London", (1, 30)).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn new_york_runs_each_night_once_in_the_skipped_hour() {
    simulate("America/New_York", (2, 30)).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn new_york_runs_each_night_once_in_the_repeated_hour() {
    simulate("America/New_York", (1, 30)).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn lord_howe_runs_each_night_once_in_the_repeated_half_hour() {
    simulate("Australia/Lord_Howe", (1, 45)).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn lord_howe_runs_each_night_once_in_the_skipped_half_hour() {
    simulate("Australia/Lord_Howe", (2, 15)).await;
}
