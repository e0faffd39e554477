//! Pauses and schedules of a job during a move between stores, in paused time.

use lock_core::{CarryOver, Clock, Locks, MemoryDriver, Registry, RunOutcome, Start};
use tokio::time::sleep;

use crate::jobs::helpers::{HOUR, MINUTE, schedule, time};

/// One process of each deployment.
struct Fleet {
    old: Locks,
    both: Locks,
    new: Locks,
}

impl Fleet {
    /// Returns a fleet whose clock shows 03:30. Only the old store has the run of 03:00.
    async fn with_a_run(name: &str) -> Fleet {
        let (clock, control) = Clock::for_tests();
        control.set_wall_time(time("2027-03-01T03:00Z"));
        let registry = Registry::new().with(MemoryDriver);
        let old_url = format!("memory:{name}-old");
        let new_url = format!("memory:{name}-new");
        let old = registry.connect(&old_url).clock(clock.clone()).await.unwrap();
        let both = registry.connect(&new_url).move_from(&old_url).clock(clock.clone()).await.unwrap();
        let new = registry.connect(&new_url).clock(clock).await.unwrap();

        let Start::Started(run) = start(&old).await else { panic!("the first run was skipped") };
        run.succeed().await.unwrap();
        sleep(30 * MINUTE).await;
        Fleet { old, both, new }
    }
}

async fn start(locks: &Locks) -> Start {
    locks.lock("job").on_schedule(schedule("0 * * * *", "UTC")).start().await.unwrap()
}

/// Tries to start the current planned time, and leaves no record.
async fn is_paused(locks: &Locks) -> bool {
    match start(locks).await {
        Start::Started(run) => {
            run.cancel().await.unwrap();
            false
        }
        Start::Skipped(run) => {
            assert_eq!(run.outcome, RunOutcome::Skipped);
            true
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pause_holds_in_every_deployment_until_its_end() {
    for pauses_in in ["old", "both"] {
        let Fleet { old, both, new } = Fleet::with_a_run(&format!("pause-in-{pauses_in}")).await;
        let operator = if pauses_in == "old" { &old } else { &both };
        assert!(operator.pause_job("job", 2 * HOUR).await.unwrap());
        for (wait, expected) in [(HOUR, true), (2 * HOUR, false)] {
            sleep(wait).await;
            for locks in [&old, &both, &new] {
                assert_eq!(is_paused(locks).await, expected, "paused in {pauses_in}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn carry_over_copies_a_pause() {
    let Fleet { old, both, new } = Fleet::with_a_run("carried-pause").await;
    // From here on, the pause is all that the new store lacks.
    assert_eq!(both.carry_over(CarryOver::new()).await.unwrap().copied, 1);
    assert!(old.pause_job("job", 2 * HOUR).await.unwrap());
    sleep(HOUR).await;
    assert!(!both.carry_over(CarryOver::new().read_only()).await.unwrap().is_complete());

    let report = both.carry_over(CarryOver::new()).await.unwrap();
    assert!(report.copied == 1 && report.is_complete(), "{report:?}");
    assert!(is_paused(&new).await);
}

#[tokio::test(start_paused = true)]
async fn resume_is_not_undone_by_the_copy_in_the_other_store() {
    for resumes_in in ["old", "both", "new"] {
        for carries_over in [false, true] {
            let case = format!("resume-in-{resumes_in}-{carries_over}");
            let Fleet { old, both, new } = Fleet::with_a_run(&case).await;
            assert!(both.pause_job("job", 10 * HOUR).await.unwrap());
            sleep(HOUR).await;
            let operator = match resumes_in {
                "old" => &old,
                "both" => &both,
                _ => &new,
            };
            assert!(operator.resume_job("job").await.unwrap(), "{case}");
            sleep(HOUR).await;

            let order = if carries_over {
                assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete(), "{case}");
                [&old, &new, &both]
            } else {
                // A start in both stores copies what it reads.
                [&both, &old, &new]
            };
            for locks in order {
                assert!(!is_paused(locks).await, "{case}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn declared_schedule_is_carried_over_and_its_end_is_not_undone() {
    for ends_in in 0..3 {
        for is_cleared in [false, true] {
            let case = format!("declared-{ends_in}-{is_cleared}");
            let Fleet { old, both, new } = Fleet::with_a_run(&case).await;
            let daily = schedule("@daily", "Asia/Tokyo");
            old.lock("new").on_schedule(daily.clone()).declare().await.unwrap();
            assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete(), "{case}");
            assert_eq!(new.job_health("new", None).await.unwrap()[0].next_run, Some(time("2027-03-01T15:00Z")));

            let operator = [&old, &both, &new][ends_in];
            let ended = if is_cleared {
                operator.clear_schedule("new", &daily).await
            } else {
                operator.retire_job("new", None).await
            };
            assert!(ended.unwrap(), "{case}");
            assert!(both.carry_over(CarryOver::new()).await.unwrap().is_complete(), "{case}");
            for locks in [&old, &both, &new] {
                assert!(locks.job_health("new", None).await.unwrap().is_empty(), "{case}");
            }
        }
    }
}
