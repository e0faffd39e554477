//! Runs for periods that are over, beyond a name's records. In paused time.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::SystemTime;

use lock_core::testing::{Random, TestStore};
use lock_core::{Clock, ErrorKind, Guard, Job, JobState, Locks, MemoryDriver, Period, Registry, Start};
use tokio::time::sleep;

use crate::fixture::SECOND;
use crate::jobs::helpers::{HOUR, MINUTE, health, hourly, job, rewrite, schedule, start, store, stored, succeed, time};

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
async fn starts_and_health_follow_from_what_has_run() {
    check_histories(0..1).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn starts_and_health_follow_from_what_has_run_on_more_seeds() {
    check_histories(1..8).await;
}

/// A job per hour, beside plain sets of what it has done.
struct Model {
    seed: u64,
    store: TestStore,
    now: u32,
    ran: BTreeSet<u32>,
    /// The hours whose failure stands.
    failed: BTreeSet<u32>,
}

impl Model {
    async fn advance(&mut self, hours: u32) {
        sleep(hours * HOUR).await;
        self.now += hours;
    }

    async fn run(&mut self, number: u32, is_by_hand: bool) {
        let has_run = backfill(&self.store, number, is_by_hand).await;
        assert_eq!(has_run, self.ran.insert(number), "seed {}, hour {number}", self.seed);
    }

    /// Checks the health during the next hour's run, which then fails or is abandoned.
    async fn fail_next_hour(&mut self, is_abandoned: bool) {
        self.advance(1).await;
        let run = start(per_hour(&self.store.locks())).await;
        self.check_health().await;
        if is_abandoned {
            drop(run);
            // In paused time, this lets the release finish.
            sleep(SECOND).await;
        } else {
            run.fail("broken").await.unwrap();
        }
        self.ran.insert(self.now);
        self.failed.insert(self.now);
    }

    async fn repair_last_failure(&mut self) {
        let Some(number) = self.failed.pop_last() else { return };
        succeed(per_hour(&self.store.locks()).at(hour(number)).retry()).await;
    }

    fn state_of(&self, number: u32) -> JobState {
        if self.failed.contains(&number) {
            JobState::Failed
        } else if self.ran.contains(&number) {
            JobState::Succeeded
        } else if number == self.now {
            JobState::Running
        } else {
            JobState::Missed
        }
    }

    async fn check_health(&self) {
        let context = format!("seed {}, at hour {}", self.seed, self.now);
        let status = health(&self.store).await;
        let mut failed = BTreeSet::new();
        for due in &status.due_runs {
            let elapsed = due.scheduled_time.unwrap().duration_since(hour(0)).unwrap();
            let number = (elapsed.as_secs() / HOUR.as_secs()) as u32;
            assert_eq!(due.state, self.state_of(number), "{context}: hour {number}");
            if due.state == JobState::Failed {
                failed.insert(number);
            }
        }
        assert_eq!(failed, self.failed, "{context}: the failures that stand");
        let last_due = if self.ran.contains(&self.now) { self.now } else { self.now - 1 };
        assert_eq!(status.state.is_healthy(), self.state_of(last_due).is_healthy(), "{context}: {}", status.state);
    }
}

/// Compares the product with a [`Model`]. The rounds are too few for ranges to be merged, or failures to be dropped.
async fn check_histories(seeds: Range<u64>) {
    for seed in seeds {
        let mut random = Random::new(seed);
        let mut model = Model { seed, store: store(), now: NOW, ran: BTreeSet::new(), failed: BTreeSet::new() };
        for _ in 0..5 {
            model.advance(random.one_of(&[0, 0, 80])).await;
            let is_by_hand = random.one_in(2);
            for _ in 0..random.one_of(&[1, 70]) {
                model.advance(1).await;
                model.run(model.now, is_by_hand).await;
            }
            if random.one_in(3) {
                model.repair_last_failure().await;
            }
            model.check_health().await;

            let end = model.now - random.below(300) as u32;
            let mut hours: Vec<_> = (end - 90..end).collect();
            if random.one_in(2) {
                hours.reverse();
            }
            let is_by_hand = random.one_in(2);
            for number in hours {
                model.run(number, is_by_hand).await;
            }
            assert!(!runs(per_hour(&model.store.locks())).await, "seed {seed}: the current hour ran again");
            model.check_health().await;

            model.fail_next_hour(random.one_in(2)).await;
            model.check_health().await;
        }
        for number in model.ran.clone() {
            model.run(number, random.one_in(2)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn backfill_does_not_turn_the_latest_success_into_a_miss() {
    for is_by_hand in [false, true] {
        let store = store();
        assert!(backfill(&store, NOW, false).await);
        sleep(HOUR).await;
        assert!(backfill(&store, NOW + 1, is_by_hand).await);
        // A time that has not come must not take its place.
        assert!(backfill(&store, NOW + 100, false).await);
        for number in NOW - 70..NOW {
            assert!(backfill(&store, number, false).await);
        }
        sleep(HOUR).await;
        let run = start(per_hour(&store.locks())).await;
        assert_eq!(health(&store).await.state, JobState::Running);
        run.cancel().await.unwrap();
        assert_eq!(health(&store).await.state, JobState::Succeeded);
        sleep(HOUR).await;
        assert_eq!(health(&store).await.state, JobState::Missed);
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
