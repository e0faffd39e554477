//! An operator runs, clears, retires and prunes a job in any order, all within one period. Each result, and
//! what another process then sees, must match a [`Model`].

use std::time::Duration;

use lock_core::{Job, Locks, Result, RunOutcome, Schedule, Start};
use tokio::time::sleep;

use super::request::NAME;
use super::stage::{STAGED, Stage};
use crate::failure::{assert_progress, assert_progress_eq, assert_safe};
use crate::faults::Symptom;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "job_admin",
    weight: |scenario| 2 * usize::from(!scenario.is_large && scenario.has_run_records()),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[PRUNED, RETIRED],
    ..STAGED
};

const PRUNED: RarePath = RarePath::Named("a job was pruned");
const RETIRED: RarePath = RarePath::Named("a job was retired");

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Succeed,
    Fail,
    /// Starts a run, and withdraws it.
    Cancel,
    ClearRun,
    Retire,
    Prune {
        idle: Duration,
    },
    // The rest need a schedule.
    Declare,
    ClearSchedule,
    RetireSchedule,
}

/// What the manual says about a job with one schedule or one ID.
#[derive(Debug, Default)]
struct Model {
    is_scheduled: bool,
    retries: bool,
    outcome: Option<RunOutcome>,
    /// The job was retired, so that its ID has an outcome but no record.
    is_digest: bool,
    /// The schedule is stored, even if it is retired.
    is_defined: bool,
    is_active: bool,
}

impl Model {
    fn choose_action(&self, stage: &mut Stage) -> Action {
        let mut actions = vec![Action::ClearRun, Action::Retire, Action::Prune { idle: HOUR }];
        actions.extend([Action::Prune { idle: Duration::ZERO }; 4]);
        // Whether a skipped start makes a retired schedule active is not specified.
        if self.is_active || !self.is_defined || self.outcome.is_none() {
            actions.extend([Action::Succeed, Action::Succeed, Action::Fail, Action::Fail, Action::Cancel]);
        }
        if self.is_scheduled {
            actions.extend([Action::Declare, Action::Declare, Action::ClearSchedule, Action::RetireSchedule]);
        }
        stage.random.one_of(&actions)
    }

    fn is_listed(&self) -> bool {
        if self.is_scheduled { self.is_active } else { self.record().is_some() }
    }

    fn record(&self) -> Option<RunOutcome> {
        if self.is_digest { None } else { self.outcome }
    }

    /// Returns true if the action has something to do.
    fn apply(&mut self, action: Action) -> bool {
        match action {
            Action::Succeed => self.start(Some(RunOutcome::Succeeded)),
            Action::Fail => self.start(Some(RunOutcome::Failed)),
            Action::Cancel => {
                let was_digest = self.is_digest && self.outcome.is_some();
                let has_started = self.start(self.outcome);
                self.is_digest = was_digest;
                has_started
            }
            Action::ClearRun => self.outcome.take().is_some(),
            Action::Retire if !self.is_scheduled => {
                let was_listed = self.is_listed();
                self.is_digest = true;
                was_listed
            }
            Action::Retire | Action::RetireSchedule => std::mem::take(&mut self.is_active),
            Action::Declare => {
                self.declare();
                true
            }
            Action::ClearSchedule => self.delete(),
            Action::Prune { idle } => {
                // The record of a current period stays, and so does an alert.
                let is_needed = match self.outcome {
                    Some(outcome) => self.is_scheduled || (outcome == RunOutcome::Failed && !self.is_digest),
                    None => self.is_active,
                };
                idle.is_zero() && !is_needed && self.delete()
            }
        }
    }

    fn start(&mut self, outcome: Option<RunOutcome>) -> bool {
        let is_due = self.outcome.is_none() || (self.retries && self.outcome == Some(RunOutcome::Failed));
        if is_due {
            self.outcome = outcome;
            self.is_digest = false;
            self.declare();
        }
        is_due
    }

    fn declare(&mut self) {
        self.is_defined = self.is_scheduled;
        self.is_active = self.is_scheduled;
    }

    fn delete(&mut self) -> bool {
        let existed = self.is_defined || self.outcome.is_some();
        *self = Model { is_scheduled: self.is_scheduled, retries: self.retries, ..Model::default() };
        existed
    }
}

struct Operator {
    locks: Locks,
    job: Job,
    schedule: Schedule,
    tries: bool,
    /// The ID of the job's period, once it has run.
    period: String,
}

impl Operator {
    async fn perform(&mut self, action: Action) -> Result<bool> {
        let locks = &self.locks;
        match action {
            Action::Succeed | Action::Fail | Action::Cancel => {
                let start = if self.tries { self.job.try_start().await? } else { Some(self.job.start().await?) };
                let Start::Started(run) = start.expect("a try found a free lock held") else { return Ok(false) };
                self.period = run.period().to_owned();
                // The outcome must be recorded even if the release is not confirmed.
                let _ = match action {
                    Action::Succeed => run.succeed().await,
                    Action::Fail => run.fail("broken").await,
                    _ => run.cancel().await,
                };
                Ok(true)
            }
            Action::ClearRun => locks.clear_run(NAME, &self.period).await,
            Action::Retire => locks.retire_job(NAME, None).await,
            Action::Prune { idle } => Ok(locks.prune_runs(idle).await? == 1),
            Action::Declare => self.job.declare().await.map(|()| true),
            Action::ClearSchedule => locks.clear_schedule(NAME, &self.schedule).await,
            Action::RetireSchedule => locks.retire_job(NAME, Some(&self.schedule)).await,
        }
    }
}

async fn run(mut stage: Stage) {
    let mut model = Model { is_scheduled: stage.random.one_in(2), retries: stage.random.one_in(2), ..Model::default() };
    let locks = stage.caller.locks.clone();
    let schedule = "1h".parse::<Schedule>().unwrap().in_time_zone("UTC").unwrap();
    let lock = locks.lock(NAME);
    let mut job = if model.is_scheduled { lock.on_schedule(schedule.clone()) } else { lock.once_for("input") };
    if model.retries {
        job = job.max_attempts(u32::MAX).retry_delay(Duration::ZERO);
    }
    let mut operator = Operator { locks, job, schedule, tries: false, period: "none".to_owned() };

    for _ in 0..10 {
        sleep(Duration::from_secs(1)).await;
        let action = model.choose_action(&mut stage);
        stage.caller.process.note(format!("performs {action:?} on {model:?}"));
        let expected = model.apply(action);
        let mut result = None;
        let has_glitches = stage.random.one_in(2);
        operator.tries = !has_glitches && stage.random.one_in(2);
        if has_glitches {
            let symptoms = [Symptom::Refused, Symptom::BrokenConnections];
            result = stage.with_glitches(&symptoms, operator.perform(action)).await.ok();
        }
        // Writes are retried, so a call can only have failed in its first read.
        let result = match result {
            Some(result) => result,
            None => operator.perform(action).await.unwrap(),
        };
        let has_started = result && matches!(action, Action::Succeed | Action::Fail | Action::Cancel);
        assert_safe!(expected || !has_started, "{action:?} started a run that was not due");
        assert_progress_eq!(result, expected, "the result of {action:?}");
        compare(&stage.rival.locks, &model).await;
        match action {
            Action::Prune { .. } if result => stage.world.timeline.reach(PRUNED),
            Action::Retire if result => stage.world.timeline.reach(RETIRED),
            _ => {}
        }
    }
    let locks = &operator.locks;
    assert_progress_eq!(
        locks.pause_job(NAME, HOUR).await.unwrap(),
        model.is_listed(),
        "the result of pausing {model:?}"
    );
    assert_progress_eq!(locks.resume_job(NAME).await.unwrap(), model.is_listed(), "the result of resuming {model:?}");
    assert_progress!(!locks.resume_job(NAME).await.unwrap(), "a job was resumed twice");
}

async fn compare(locks: &Locks, model: &Model) {
    let outcomes: Vec<_> = locks.runs(NAME).await.unwrap().iter().map(|run| run.outcome).collect();
    assert_progress_eq!(outcomes, model.record().as_slice(), "the records of {model:?}");
    let count = usize::from(model.is_listed());
    assert_progress_eq!(locks.jobs().await.unwrap().len(), count, "the number of listed jobs for {model:?}");
    assert_progress_eq!(
        locks.job_health(NAME, None).await.unwrap().len(),
        count,
        "the number of statuses for {model:?}"
    );
}
