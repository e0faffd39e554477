//! No host starts a declared job on time. It is missed after its grace, and caught up only within the requested limit.

use std::convert::Infallible;
use std::time::Duration;

use lock_core::{JobState, Schedule};
use tokio::time::timeout;

use super::request::NAME;
use super::stage::{STAGED, Stage};
use crate::failure::{assert_progress, assert_progress_eq};
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "late_jobs",
    weight: |scenario| usize::from(!scenario.is_large && scenario.is_ordered()),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[TOO_LATE],
    ..STAGED
};

const TOO_LATE: RarePath = RarePath::Named("a loop began too late to catch up");

/// The simulation starts at a planned time.
const PERIOD: Duration = Duration::from_secs(600);
/// Longer than any call, so that the side of a limit on which it falls is certain.
const MARGIN: Duration = Duration::from_secs(10);

async fn run(mut stage: Stage) {
    let timeline = stage.world.timeline.clone();
    let schedule: Schedule = format!("{}s", PERIOD.as_secs()).parse().unwrap();
    let grace = 2 * MARGIN + stage.random.duration_below(PERIOD * 3 / 4);
    let job = stage.caller.locks.lock(NAME).on_schedule(schedule.in_time_zone("UTC").unwrap()).missed_after(grace);
    timeline.sleep_until(PERIOD / 2).await;
    job.declare().await.unwrap();

    timeline.sleep_until(PERIOD + grace - MARGIN).await;
    assert_progress!(state(&stage).await.is_healthy(), "a job is unhealthy within its grace of {grace:?}");
    timeline.sleep_until(PERIOD + grace + MARGIN).await;
    assert_progress_eq!(state(&stage).await, JobState::Missed, "a job after its grace of {grace:?}");

    let is_in_time = stage.random.one_in(2);
    let job = job.catch_up_within(if is_in_time { grace + 2 * MARGIN } else { grace });
    let ended = timeout(MARGIN, job.repeat(|_| async { Ok::<(), Infallible>(()) })).await;
    assert_progress!(ended.is_err(), "the loop ended by itself: {ended:?}");
    let expected = if is_in_time { JobState::Succeeded } else { JobState::Missed };
    assert_progress_eq!(state(&stage).await, expected, "a job whose loop began late");
    if !is_in_time {
        timeline.reach(TOO_LATE);
    }
}

async fn state(stage: &Stage) -> JobState {
    stage.rival.locks.job_health(NAME, None).await.unwrap()[0].state
}
