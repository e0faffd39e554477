//! Runs for periods that are over, beyond a name's records. In paused time.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::SystemTime;

use lock_core::testing::{Random, TestStore};
use lock_core::{Clock, ErrorKind, Guard, Job, JobState, Locks, MemoryDriver, Period, Registry, Start};
use tokio::time::sleep;

use crate::jobs::health::{hourly, job, start, store, succeed};
use crate::jobs::many_ids::{rewrite, stored};
use crate::jobs::schedules::{HOUR, MINUTE, schedule, time};

/// The hour that a new store's clock shows.
const NOW: u32 = 10_000;

fn hour(number: u32) -> SystemTime {
    time("2027-03-01T03:00Z") - NOW * HOUR + number * HOUR
}

fn per_hour<G: Guard>(locks: &Locks<G>) -> Job<G> {
    locks.lock("job").once_per(Period::HOUR)
}

/// Returns false if the start is skipped, or refused because it may have run.
async fn runs<G: Guard>(job: Job<G>) -> bool {
    match job.start().await {
        Ok(Start::Started(run)) => {
            run.succeed().await.unwrap();
            true
        }
        Ok(Start::Skipped(_)) => false,
        Err(error) => {
            assert!(error.to_string().contains("may have run"), "{error}");
            false
        }
    }
}

async fn backfill(store: &TestStore, number: u32, is_by_hand: bool) -> bool {
    let job = per_hour(&store.locks());
    runs(if is_by_hand { job.at(hour(number)) } else { job.started_at(hour(number)) }).await
}

#[tokio::test(start_paused = true)]
async fn period_runs_exactly_if_it_has_not_run() {
    check_histories(0..1).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn period_runs_exactly_if_it_has_not_run_on_more_seeds() {
    check_histories(1..8).await;
}

/// Compares the product with a plain set of the hours that have run. The rounds are too few for ranges to be merged.
async fn check_histories(seeds: Range<u64>) {
    for seed in seeds {
        let mut random = Random::new(seed);
        let store = store();
        let mut now = NOW;
        let mut ran = BTreeSet::new();
        for _ in 0..5 {
            let outage = random.one_of(&[0, 0, 80]);
            sleep(outage * HOUR).await;
            now += outage;
            let is_by_hand = random.one_in(2);
            for _ in 0..random.one_of(&[1, 70]) {
                sleep(HOUR).await;
                now += 1;
                assert_eq!(backfill(&store, now, is_by_hand).await, ran.insert(now), "seed {seed}, hour {now}");
            }

            let end = now - random.below(300) as u32;
            let mut hours: Vec<_> = (end - 90..end).collect();
            if random.one_in(2) {
                hours.reverse();
            }
            let is_by_hand = random.one_in(2);
            for number in hours {
                assert_eq!(
                    backfill(&store, number, is_by_hand).await,
                    ran.insert(number),
                    "seed {seed}, hour {number}"
                );
            }
            assert!(!runs(per_hour(&store.locks())).await, "seed {seed}: the current hour ran again");
        }
        for number in ran {
            assert!(!backfill(&store, number, random.one_in(2)).await, "seed {seed}: hour {number} ran again");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn scattered_periods_never_repeat_and_leave_room_for_a_backfill() {
    let mut random = Random::new(0);
    let store = store();
    let mut ran = BTreeSet::new();
    for _ in 0..300 {
        let number = NOW - random.below(5000) as u32;
        if backfill(&store, number, random.one_in(2)).await {
            assert!(ran.insert(number), "hour {number} ran again");
        }
    }
    let first = *ran.first().unwrap();
    for number in first - 10..first {
        assert!(backfill(&store, number, true).await, "hour {number} was refused");
    }

    // This is what version 0.1.6 does when it writes.
    let drop_gaps = |text: &mut serde_json::Value| {
        let gaps = text["schedules"][0]["dropped"].as_object_mut().unwrap().remove("gaps").unwrap();
        assert!((10..16).contains(&gaps.as_array().unwrap().len()), "{gaps}");
    };
    for is_rewritten in [false, true] {
        if is_rewritten {
            rewrite(&store, drop_gaps).await;
        }
        for number in &ran {
            assert!(!backfill(&store, *number, random.one_in(2)).await, "hour {number} ran again");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn forgotten_period_does_not_run_again_after_a_late_start_or_a_change_of_schedule() {
    let store = store();
    for _ in 0..70 {
        succeed(hourly(&store)).await;
        sleep(HOUR).await;
    }
    let error = hourly(&store).started_at(hour(NOW + 1)).start().await.unwrap_err();
    assert!(error.kind() == ErrorKind::Contended && error.to_string().contains("missed its run"), "{error}");
    assert!(!runs(hourly(&store).at(hour(NOW + 1))).await);

    job(&store, "50 * * * *").declare_replacing(&schedule("@hourly", "UTC")).await.unwrap();
    assert!(!runs(job(&store, "50 * * * *").at(hour(NOW) - 10 * MINUTE)).await);

    // This time is the run of the hour before the first, although its period reaches into the first.
    job(&store, "10 * * * *").declare_replacing(&schedule("50 * * * *", "UTC")).await.unwrap();
    assert!(runs(job(&store, "10 * * * *").at(hour(NOW) - 50 * MINUTE)).await);
}

#[tokio::test(start_paused = true)]
async fn current_period_does_not_run_again_after_a_frequent_schedule_was_replaced() {
    let store = store();
    for _ in 0..70 {
        succeed(hourly(&store)).await;
        sleep(HOUR).await;
    }
    let weekly = || job(&store, "0 3 * * MON");
    weekly().declare_replacing(&schedule("@hourly", "UTC")).await.unwrap();
    assert!(!runs(weekly().at(hour(NOW))).await);
    sleep((7 * 24 - 70) * HOUR).await;
    assert!(runs(weekly()).await);
}

#[tokio::test(start_paused = true)]
async fn current_period_is_never_barred_as_forgotten() {
    let store = store();
    assert!(backfill(&store, NOW, false).await);
    rewrite(&store, |text| text["schedules"][0]["dropped"] = serde_json::json!({"from_ms": 0, "until_ms": u64::MAX}))
        .await;
    assert!(!backfill(&store, NOW - 1, false).await, "{:?}", stored(&store).await);
    for (number, is_by_hand) in [(NOW + 1, false), (NOW + 2, true)] {
        sleep(HOUR).await;
        assert!(backfill(&store, number, is_by_hand).await);
    }
}

#[tokio::test(start_paused = true)]
async fn wrong_clock_leaves_no_lasting_trace() {
    let (clock, control) = Clock::for_tests();
    let locks = Registry::new().with(MemoryDriver).connect("memory:backfill-clocks").clock(clock).await.unwrap();
    let fast = (NOW + 1000..NOW + 1160).step_by(2);
    for number in fast.clone() {
        control.set_wall_time(hour(number));
        let Start::Started(run) = per_hour(&locks).start().await.unwrap() else { panic!("hour {number} was skipped") };
        run.fail("broken").await.unwrap();
    }
    // One start in the middle has a slow clock.
    for number in (NOW..NOW + 70).chain([0]).chain(NOW + 70..NOW + 75) {
        control.set_wall_time(hour(number));
        assert!(runs(per_hour(&locks)).await, "hour {number}");
    }
    assert_eq!(locks.job_health("job", None).await.unwrap()[0].state, JobState::Succeeded);

    control.set_wall_time(hour(NOW + 2000));
    for number in NOW..NOW + 75 {
        assert!(!runs(per_hour(&locks).at(hour(number))).await, "hour {number} ran again");
    }
    for number in fast.take(20) {
        assert!(runs(per_hour(&locks).at(hour(number))).await, "hour {number} was refused");
    }
}

#[tokio::test(start_paused = true)]
async fn program_can_retry_a_short_backfill_of_a_job_with_full_records() {
    let store = store();
    for _ in 0..70 {
        succeed(per_hour(&store.locks())).await;
        sleep(HOUR).await;
    }
    for attempt in [1, 2] {
        for number in NOW - 10..NOW {
            let run = start(per_hour(&store.locks()).started_at(hour(number)).retry()).await;
            assert_eq!(run.attempt(), attempt);
            run.fail("broken").await.unwrap();
        }
    }
}
