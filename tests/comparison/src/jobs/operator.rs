//! Carries out a history, and checks the job's health after each action.

use std::cell::RefCell;
use std::future::ready;
use std::mem;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use leasehold::testing::TestStore;
use leasehold::{Job, LockGuard, Locks, Result, Schedule};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

use super::history::{Action, Cycle, History, Starter, Times};
use super::ledger::{Ledger, origin};
use crate::report::Report;

const NAME: &str = "report";
const MINUTE: Duration = Duration::from_secs(60);
/// The second is five hours behind all year, which keeps each planned time within a cycle.
const ZONES: [&str; 2] = ["UTC", "America/Panama"];

struct Operator {
    store: TestStore,
    locks: Locks,
    ledger: Rc<RefCell<Ledger>>,
    cycle: Cycle,
    starter: Starter,
    times: Times,
    zone: &'static str,
    /// The process that runs the loop, if there is one.
    service: Option<Service>,
}

struct Service {
    locks: Locks,
    task: JoinHandle<Result<()>>,
}

pub(crate) async fn run(history: &History) -> Report {
    let History { cycle, times, starter, .. } = *history;
    let store = TestStore::new().at_time(origin());
    let ledger = Rc::new(RefCell::new(Ledger::new(cycle.length())));
    // Cycle 0 stays empty, for runs that are planned before the first deployment.
    sleep(cycle.length() + cycle.operator_time()).await;
    let locks = store.builder().build();
    let mut operator =
        Operator { store, locks, ledger: ledger.clone(), cycle, starter, times, zone: ZONES[0], service: None };
    operator.deploy(times).await.expect("no earlier loop can have failed");

    // Two more cycles show the late effects.
    for (number, &action) in history.actions.iter().chain(&[Action::Run; 2]).enumerate() {
        let step = format!("Step{}", number + 1);
        ledger.borrow_mut().note(&format!("{step} {action:?}"));
        let acted = timeout(cycle.length() * 10, operator.act(action)).await.expect("the action ends");
        let checked = operator.check_health(&step).await;
        if let Err(error) = acted.and(checked) {
            let mut ledger = ledger.borrow_mut();
            ledger.note(&format!("  {error}"));
            ledger.report.count(&step, &format!("failed_{:?}", error.kind()), 1);
        }
    }
    let mut ledger = ledger.borrow_mut();
    ledger.judge_runs();
    mem::take(&mut ledger.report)
}

impl Operator {
    async fn act(&mut self, action: Action) -> Result<()> {
        let current = self.times;
        let moved = if current == Times::Early { Times::Late } else { Times::Early };
        match action {
            Action::Run => self.pass_cycle().await,
            Action::Fail => {
                self.ledger.borrow_mut().is_failing = true;
                let passed = self.pass_cycle().await;
                self.ledger.borrow_mut().is_failing = false;
                passed
            }
            Action::Down => {
                self.stop_service().await?;
                sleep(self.cycle.length() * 3).await;
                self.ledger.borrow_mut().down_until = Some(self.now());
                self.deploy(current).await
            }
            Action::Pause => {
                let is_paused = self.locks.pause_job(NAME, self.cycle.length() * 2).await?;
                self.ledger.borrow_mut().is_paused = is_paused;
                let passed = self.pass_cycle().await;
                self.ledger.borrow_mut().is_paused = false;
                self.locks.resume_job(NAME).await?;
                passed
            }
            Action::Restart => self.deploy(current).await,
            Action::Edit => self.deploy(moved).await,
            Action::Rollback => {
                self.deploy(moved).await?;
                self.deploy(current).await
            }
            Action::AddTime => self.deploy(Times::Both).await,
            Action::Zone => {
                self.zone = if self.zone == ZONES[0] { ZONES[1] } else { ZONES[0] };
                self.deploy(current).await
            }
            Action::ByHand => {
                let planned = self.planned_times(self.now() - self.cycle.length())?;
                let latest = *planned.last().expect("each cycle has a planned time");
                self.run_once(self.job(&self.locks, current).at(latest)).await
            }
            Action::Declare => self.job(&self.locks, current).declare().await,
            Action::Replace => self.replace(moved).await,
            Action::Extend => self.replace(Times::Both).await,
            Action::Retire => {
                for times in [Times::Early, Times::Late, Times::Both] {
                    if times != current {
                        self.locks.retire_job(NAME, Some(&self.schedule(times))).await?;
                    }
                }
                Ok(())
            }
        }
    }

    async fn replace(&mut self, times: Times) -> Result<()> {
        let declared = self.job(&self.locks, times).declare_replacing(&self.schedule(self.times)).await;
        // The deployment goes ahead anyway, so that the later steps are the same in every version.
        self.deploy(times).await?;
        declared
    }

    /// Edits the crontab or restarts the loop, and waits for a minute.
    async fn deploy(&mut self, times: Times) -> Result<()> {
        self.stop_service().await?;
        self.times = times;
        if self.starter != Starter::Cron {
            let locks = self.store.builder().build();
            let mut job = self.job(&locks, times);
            if self.starter == Starter::CatchUp {
                job = job.catch_up();
            }
            let ledger = self.ledger.clone();
            let repeat =
                job.repeat(move |run| ready(ledger.borrow_mut().execute(run.period(), run.record().scheduled_time())));
            self.service = Some(Service { locks, task: spawn_local(repeat) });
        }
        sleep(MINUTE).await;
        Ok(())
    }

    async fn stop_service(&mut self) -> Result<()> {
        let Some(service) = self.service.take() else { return Ok(()) };
        service.locks.shutdown(MINUTE).await;
        service.task.await.expect("the loop does not panic")
    }

    async fn pass_cycle(&self) -> Result<()> {
        let began = self.now();
        let mut result = Ok(());
        for planned in self.planned_times(began)? {
            self.sleep_until(planned + Duration::from_secs(1)).await;
            if self.times == Times::Both {
                self.ledger.borrow_mut().expect_two_runs();
            }
            if self.starter == Starter::Cron {
                for _host in 0..2 {
                    let started = self.run_once(self.job(&self.store.builder().build(), self.times)).await;
                    result = result.and(started);
                }
            }
        }
        self.sleep_until(began + self.cycle.length()).await;
        result
    }

    /// The planned times within one cycle's length after `start`.
    fn planned_times(&self, start: SystemTime) -> Result<Vec<SystemTime>> {
        let schedule = self.schedule(self.times);
        let mut times = Vec::new();
        let mut next = schedule.next_after(start)?;
        while next <= start + self.cycle.length() {
            times.push(next);
            next = schedule.next_after(next)?;
        }
        Ok(times)
    }

    async fn run_once(&self, job: Job<LockGuard>) -> Result<()> {
        let ran =
            job.run_once(async |run| self.ledger.borrow_mut().execute(run.period(), run.record().scheduled_time()));
        // The ledger already has the work's result.
        ran.await.map(drop)
    }

    /// Like `leasehold jobs --check NAME`, which fails for an unknown job.
    async fn check_health(&self, step: &str) -> Result<()> {
        let statuses = self.locks.job_health(NAME, None).await?;
        let states: Vec<_> = statuses.iter().map(|status| status.state).collect();
        let mut ledger = self.ledger.borrow_mut();
        ledger.note(&format!("  health {states:?}"));
        ledger.judge_health(step, !states.is_empty() && states.iter().all(|state| state.is_healthy()));
        Ok(())
    }

    fn schedule(&self, times: Times) -> Schedule {
        self.cycle.schedule(times, self.zone)
    }

    fn job(&self, locks: &Locks, times: Times) -> Job<LockGuard> {
        locks.lock(NAME).on_schedule(self.schedule(times))
    }

    fn now(&self) -> SystemTime {
        self.ledger.borrow().now()
    }

    async fn sleep_until(&self, time: SystemTime) {
        sleep(time.duration_since(self.now()).unwrap_or_default()).await;
    }
}
