//! One host repeats a job whose attempts end in every way. It must make exactly the attempts that it was asked for, on
//! time. In a fleet, another host's attempt would hide a missing one.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, ErrorKind, Result, Run, RunOutcome, Schedule, Space};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::request::{NAME, Primitive};
use super::stage::{DENIAL_LIMIT, STAGED, Stage, prepare, within};
use crate::failure::{assert_progress, assert_progress_eq, assert_safe, assert_safe_eq};
use crate::faults::Symptom;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "job_retries",
    weight: |scenario| usize::from(!scenario.is_large && scenario.has_run_records()),
    prepare,
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[AFTER_LOSS, AFTER_CRASH, DENIED],
    ..STAGED
};

const AFTER_LOSS: RarePath = RarePath::Named("a loop retried a run whose lease was lost");
const AFTER_CRASH: RarePath = RarePath::Named("a restarted loop continued an interrupted run");
const DENIED: RarePath = RarePath::Named("a refusal of access ended a loop");

/// Long enough for all attempts. The simulation starts at a planned time.
const PERIOD: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Success,
    Failure,
    Break,
    Expiry,
    Crash,
}

struct Attempt {
    run: Arc<Run>,
    result: oneshot::Sender<Result<(), &'static str>>,
}

/// A call of `repeat`.
struct Loop {
    max_attempts: u32,
    retry_delay: Duration,
    attempts: mpsc::UnboundedReceiver<Attempt>,
    ended: oneshot::Receiver<Result<()>>,
}

async fn run(mut stage: Stage) {
    let max_attempts = stage.random.one_of(&[1, 2, 3, 3]);
    let retry_delay = Duration::from_secs(stage.random.one_of(&[1, 20]));
    let mut job = Loop::start(&stage, max_attempts, retry_delay);
    let symptom = Symptom::choose(&mut stage.random);
    for planned in [PERIOD, 2 * PERIOD] {
        job.wait_until_just_before(&stage, planned).await;
        if stage.random.one_in(2) {
            let length = if symptom.is_denial() { DENIAL_LIMIT * 4 / 5 } else { stage.scenario.ttl * 3 / 2 };
            stage.disrupt_for(symptom, length).await;
        }
        job.check_period(&mut stage, planned).await;
    }

    job.wait_until_just_before(&stage, 3 * PERIOD).await;
    if symptom.is_denial() {
        let disruption = stage.disrupt(symptom);
        let ended = within(DENIAL_LIMIT * 3 / 2, "ending a loop without access", job.ended).await.unwrap();
        assert_progress_eq!(
            ended.map_err(|error| error.kind()),
            Err(ErrorKind::Denied),
            "the result of a loop without access"
        );
        disruption.end();
        stage.world.timeline.reach(DENIED);
    } else {
        stage.caller.locks.shutdown(PERIOD).await;
        within(stage.call_time(), "ending a loop at a shutdown", job.ended).await.unwrap().unwrap();
    }
    stage.outwait_leftovers(Primitive::Lock).await;
}

impl Loop {
    fn start(stage: &Stage, max_attempts: u32, retry_delay: Duration) -> Loop {
        let schedule: Schedule = format!("{}s", PERIOD.as_secs()).parse().unwrap();
        let mut job = stage.caller.locks.lock(NAME).on_schedule(schedule.in_time_zone("UTC").unwrap());
        if max_attempts > 1 {
            job = job.max_attempts(max_attempts).retry_delay(retry_delay);
        }
        let (report_attempt, attempts) = mpsc::unbounded_channel();
        let (report_end, ended) = oneshot::channel();
        let repeat = job.repeat(move |run| {
            let (result, decided) = oneshot::channel();
            let _ = report_attempt.send(Attempt { run, result });
            async { decided.await.unwrap_or(Err("the process has crashed")) }
        });
        stage.caller.process.spawn(async move {
            let _ = report_end.send(repeat.await);
        });
        Loop { max_attempts, retry_delay, attempts, ended }
    }

    async fn wait_until_just_before(&mut self, stage: &Stage, planned: Duration) {
        stage.world.timeline.sleep_until(planned - Duration::from_secs(1)).await;
        assert_safe!(self.attempts.is_empty(), "a loop made an attempt that was not due");
    }

    async fn check_period(&mut self, stage: &mut Stage, planned: Duration) {
        let world = stage.world.clone();
        let mut earliest = planned;
        let mut latest = planned.max(world.settled_at());
        for number in 1..=self.max_attempts {
            let limit = latest + 2 * stage.call_time() - world.now();
            let attempt = within(limit, "starting an attempt", self.attempts.recv()).await.expect("the loop has ended");
            assert_safe_eq!(attempt.run.attempt(), number, "the number of an attempt");
            assert_progress!(world.now() + world.tolerance() >= earliest, "attempt {number} began before {earliest:?}");

            let end = stage.random.one_of(&[End::Success, End::Failure, End::Break, End::Expiry, End::Crash]);
            stage.caller.process.note(format!("starts attempt {number}, which ends with {end:?}"));
            earliest = world.now() + if end == End::Failure { self.retry_delay } else { Duration::ZERO };
            self.end_attempt(stage, attempt, end).await;
            latest = world.now().max(world.settled_at()) + self.retry_delay;
            if end == End::Success || number == self.max_attempts {
                return check_record(stage, number, end).await;
            }
            match end {
                End::Break | End::Expiry => world.timeline.reach(AFTER_LOSS),
                End::Crash => world.timeline.reach(AFTER_CRASH),
                End::Success | End::Failure => {}
            }
        }
    }

    async fn end_attempt(&mut self, stage: &mut Stage, mut attempt: Attempt, end: End) {
        let ttl = stage.scenario.ttl;
        match end {
            End::Success | End::Failure => {
                attempt.result.send(if end == End::Success { Ok(()) } else { Err("broken") }).unwrap();
                stage.with_glitches(Symptom::OUTAGES, async {}).await;
            }
            End::Break => {
                stage.break_lease(&attempt.run, Space::Locks, BreakMode::Now).await;
                within(ttl / 3 + stage.call_time(), "cancelling a broken run", attempt.result.closed()).await;
            }
            End::Expiry => {
                let disruption = stage.disrupt(Symptom::Refused);
                within(ttl, "cancelling an expired run", attempt.result.closed()).await;
                sleep(stage.random.duration_below(ttl / 4)).await;
                disruption.end();
            }
            End::Crash => {
                stage.restart_caller().await;
                *self = Loop::start(stage, self.max_attempts, self.retry_delay);
                stage.allow(ttl + stage.scenario.handover_time());
            }
        }
    }
}

async fn check_record(stage: &Stage, attempts: u32, end: End) {
    if end == End::Crash {
        stage.take_over(NAME, Primitive::Lock).await;
    }
    stage.world.settle().await;
    stage.let_calls_settle().await;
    let record = stage.rival.locks.runs(NAME).await.unwrap().remove(0);
    let is_truthful = match end {
        End::Success => record.outcome == RunOutcome::Succeeded,
        End::Failure => record.outcome == RunOutcome::Failed,
        End::Break | End::Expiry => matches!(record.outcome, RunOutcome::Failed | RunOutcome::Abandoned),
        End::Crash => record.outcome == RunOutcome::Abandoned,
    };
    assert_progress!(
        is_truthful && record.attempt == attempts,
        "attempt {attempts} ended with {end:?}, but shows as {record:?}"
    );
}
