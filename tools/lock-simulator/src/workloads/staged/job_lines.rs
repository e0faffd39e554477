//! The line of a job, or its time zone, changes between two starts, without a declaration. The period still runs once, and none is missed.

use std::time::Duration;

use lock_core::{Schedule, Start};

use super::request::NAME;
use super::stage::{STAGED, Stage};
use crate::failure::{assert_progress, assert_safe};
use crate::faults::Symptom;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "job_lines",
    weight: |scenario| usize::from(!scenario.is_large && scenario.has_run_records()),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    ..STAGED
};

const MINUTE: Duration = Duration::from_secs(60);

/// A line that starts a job at the minutes 0, 10, 20 and so on, and another that starts it later.
struct Change {
    old: Schedule,
    new: Schedule,
    delay: Duration,
}

fn schedule(text: &str, zone: &str) -> Schedule {
    text.parse::<Schedule>().unwrap().in_time_zone(zone).unwrap()
}

impl Change {
    fn choose(stage: &mut Stage) -> Change {
        let old = schedule("*/10 * * * *", "UTC");
        if stage.random.one_in(3) {
            // The same line, on a host whose zone is 5 hours and 45 minutes ahead.
            return Change { old, new: schedule("*/10 * * * *", "Asia/Kathmandu"), delay: 5 * MINUTE };
        }
        let minutes = stage.random.one_of(&[1, 2, 4]);
        // The second form also plans fewer runs in each hour.
        let last_minute = stage.random.one_of(&[59, 29]);
        Change { old, new: schedule(&format!("{minutes}-{last_minute}/10 * * * *"), "UTC"), delay: minutes * MINUTE }
    }
}

/// Returns true if the work ran.
async fn start(stage: &mut Stage, schedule: &Schedule) -> bool {
    let job = stage.caller.locks.lock(NAME).on_schedule(schedule.clone());
    let symptoms = [Symptom::Refused, Symptom::BrokenConnections];
    let Start::Started(run) = stage.with_glitches(&symptoms, job.start()).await.unwrap() else { return false };
    // The outcome must be recorded even if the release is not confirmed.
    let _ = run.succeed().await;
    true
}

async fn run(mut stage: Stage) {
    let timeline = stage.world.timeline.clone();
    let Change { old, new, delay } = Change::choose(&mut stage);
    // The simulation starts at a planned time.
    let began = stage.world.date() - stage.world.now();
    assert_progress!(start(&mut stage, &old).await, "the first run was skipped");

    timeline.sleep_until(delay + MINUTE / 4).await;
    assert_safe!(!start(&mut stage, &new).await, "the changed line repeated a run");
    // A start in another zone that was skipped does not keep the first host from going on.
    let is_same_line = old.to_string() == new.to_string();
    let (next, time) = if is_same_line { (&old, 10 * MINUTE) } else { (&new, delay + 10 * MINUTE) };
    timeline.sleep_until(time + MINUTE / 4).await;
    assert_progress!(start(&mut stage, next).await, "the next run was skipped");

    timeline.sleep_until(19 * MINUTE).await;
    for status in stage.rival.locks.job_health(NAME, None).await.unwrap() {
        assert_progress!(status.problem_since(began).is_none(), "the change raised an alert: {status:?}");
    }
}
