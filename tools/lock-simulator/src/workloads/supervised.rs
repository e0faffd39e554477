//! Work runs under each form that supervises it, and an operator often breaks one of its leases.
//!
//! A loss must stop the work at once, and the result must say what happened.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{BreakMode, Error, ErrorKind, Holder, LockGuard, LockName, Offer, Result, Share};
use tokio::time::{sleep, timeout};

use super::workload::{Caller, Workload, begin_move, maybe_add_second_store, run_callers};
use crate::app::{App, Patience};
use crate::deployment::Deployment;
use crate::failure::{assert_progress, assert_safe, assert_safe_unless_stalled, miss, violate};
use crate::hosts::Hosts;
use crate::incidents;
use crate::rules::Demand;
use crate::scenario::{HostPlan, Scenario};
use crate::tenure::{Ending, Tenure};
use crate::timeline::RarePath;
use crate::waiting::Waiting;

pub(super) const WORKLOAD: Workload = Workload {
    name: "supervised",
    weight: |scenario| if scenario.is_large { 0 } else { 4 },
    prepare: maybe_add_second_store,
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: &[CANCELLED, FINISHED_AFTER_LOSS, LED_AGAIN],
    runs_alone: true,
};

const CANCELLED: RarePath = RarePath::Named("a loss cancelled work");
const FINISHED_AFTER_LOSS: RarePath = RarePath::Named("work finished after a loss");
const LED_AGAIN: RarePath = RarePath::Named("a leader campaigned again");

const NAMES: [&str; 2] = ["import", "index"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    WhileHeld,
    Run,
    RunOwned,
    RunToCompletion,
    SetWhileHeld,
    SetRun,
    Lead,
    Job,
}

impl Form {
    fn choose(scenario: &Scenario, random: &mut Random) -> Form {
        let mut forms =
            vec![Form::WhileHeld, Form::Run, Form::RunOwned, Form::RunToCompletion, Form::SetWhileHeld, Form::SetRun];
        if scenario.offers(Offer::Publish) {
            forms.extend([Form::Lead; 2]);
        }
        if scenario.has_run_records() {
            forms.push(Form::Job);
        }
        random.one_of(&forms)
    }
}

/// One call of a form.
struct Turn {
    app: App,
    form: Form,
    invoked: Duration,
    work_time: Duration,
    planned_break: Option<PlannedBreak>,
    /// Present until the work begins.
    waiting: Mutex<Option<Waiting>>,
    stopped: Mutex<Option<Stopped>>,
}

#[derive(Clone)]
struct PlannedBreak {
    operator: App,
    /// The index of the guard.
    victim: usize,
    delay: Duration,
}

/// How the work stopped.
struct Stopped {
    at: Duration,
    has_finished: bool,
    endings: Vec<Ending>,
}

/// Records how the work stopped when it is dropped.
struct Running {
    turn: Arc<Turn>,
    tenures: Vec<Tenure>,
    has_finished: bool,
}

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let world = &hosts.world;
    // A job writes its record before and after its work.
    world.progress().allow_delay(NAMES[0], 2 * world.scenario.step_time());
    begin_move(&hosts, &mut random).await;
    // In a move, each operator breaks a lease in only one store.
    let mut operators = Vec::new();
    for &side in world.sides() {
        operators.push(hosts.connect(Deployment::Only(side), HostPlan::RELIABLE, &mut random).await);
    }
    run_callers(hosts.clone(), random, 2, move |caller| take_turns(caller, operators.clone())).await;
}

async fn take_turns(mut caller: Caller, operators: Vec<App>) {
    let app = caller.app.clone();
    let scenario = &app.world.scenario;
    sleep(caller.random.duration_below(scenario.pace)).await;
    while caller.next_round() {
        let random = &mut caller.random;
        let form = Form::choose(scenario, random);
        let names = if matches!(form, Form::SetWhileHeld | Form::SetRun) { &NAMES[..] } else { &NAMES[..1] };
        // Short work ends before a renewal can notice a break, and long work outlasts an expiry.
        let work_time = random.one_of(&[scenario.ttl / 8, scenario.ttl * 9 / 8]);
        let planned_break = PlannedBreak {
            operator: operators[random.below(app.deployment.sides().len() as u64) as usize].clone(),
            victim: random.below(names.len() as u64) as usize,
            delay: random.duration_below(work_time / 2),
        };
        app.process.note(format!("calls {form:?} with work for {work_time:?}"));
        let demand = match form {
            Form::Job => Demand::Job,
            Form::SetWhileHeld | Form::SetRun => Demand::All,
            Form::Lead => Demand::Leadership,
            _ => Demand::One,
        };
        let mut waiting = app.begin_wait(names, Share::Lock, demand, Patience::Unlimited);
        waiting.writes_record = form == Form::Job;
        let turn = Arc::new(Turn {
            app: app.clone(),
            form,
            invoked: app.world.now(),
            work_time,
            planned_break: if random.one_in(3) { None } else { Some(planned_break) },
            waiting: Mutex::new(Some(waiting)),
            stopped: Mutex::default(),
        });
        if let Some(result) = turn.call(random.next_u64()).await {
            turn.check(result.err()).await;
        }
    }
}

impl Turn {
    /// Returns `None` if a candidate has been given up on. `lead` itself never gives up.
    async fn call(self: &Arc<Self>, period: u64) -> Option<Result<()>> {
        let locks = &self.app.locks;
        let lock = locks.lock(NAMES[0]);
        let turn = self.clone();
        let result = match self.form {
            Form::WhileHeld => self.while_held().await,
            Form::SetWhileHeld => self.set_while_held().await,
            Form::Run => lock.run(async move |guard| turn.work(std::slice::from_ref(guard)).await).await,
            Form::RunOwned => lock.run_owned(move |guard| turn.work(std::slice::from_ref(&*guard))).await,
            Form::RunToCompletion => {
                lock.run_to_completion(move |guard| turn.work(std::slice::from_ref(&*guard))).await
            }
            Form::SetRun => locks.all(NAMES).run_owned(move |set| turn.work(set.guards())).await,
            Form::Job => {
                let ran = lock.once_for(period.to_string()).run_owned(move |run| async move {
                    turn.work(run.guards()).await;
                    Ok::<_, Infallible>(())
                });
                ran.await.map(drop)
            }
            Form::Lead => {
                let scenario = &self.app.world.scenario;
                let lead =
                    locks.election(NAMES[0]).lead_owned([0], move |leader| turn.work(std::slice::from_ref(&**leader)));
                timeout(3 * scenario.ttl, lead).await.ok()?
            }
        };
        Some(result)
    }

    async fn while_held(self: &Arc<Self>) -> Result<()> {
        let guard = self.app.locks.lock(NAMES[0]).acquire().await?;
        guard.while_held(self.work(std::slice::from_ref(&guard))).await?;
        guard.release().await
    }

    async fn set_while_held(self: &Arc<Self>) -> Result<()> {
        let set = self.app.locks.all(NAMES).acquire().await?;
        let worked = set.while_held(self.work(set.guards())).await;
        if worked.is_err() {
            let shows_loss = set.check().is_err() && set.remaining().is_zero();
            assert_safe!(shows_loss, "p{} has lost a lock of its set, but the set is valid", self.app.process.id);
        }
        set.release().await
    }

    /// Records the guards, and returns the work. A leader's second term has none.
    fn work(self: &Arc<Self>, guards: &[LockGuard]) -> impl Future<Output = ()> + Send + use<> {
        let waiting = locked(&self.waiting).take();
        let is_first_term = waiting.is_some();
        match waiting {
            Some(waiting) => waiting.succeed(),
            None => self.app.world.timeline.reach(LED_AGAIN),
        }
        let tenures = self.app.tenures(guards, self.invoked);
        let running = Running { turn: self.clone(), tenures, has_finished: false };
        if is_first_term && let Some(planned) = self.planned_break.clone() {
            let victim = &guards[planned.victim];
            tokio::spawn(planned.carry_out(victim.name().clone(), victim.holder()));
        }
        running.work(if is_first_term { self.work_time } else { Duration::ZERO })
    }

    async fn check(&self, error: Option<Error>) {
        let Turn { app, form, .. } = self;
        let world = &app.world;
        let id = app.process.id;
        if *form == Form::Lead
            && let Some(error) = &error
        {
            // A loss ends a leader only if it shows at the resignation, after the work.
            let is_late_loss = error.kind() == ErrorKind::Lost && error.work_finished();
            assert_progress!(
                matches!(error.kind(), ErrorKind::Closed | ErrorKind::Contended) || is_late_loss,
                "p{id} stopped leading: {error}"
            );
        }
        let waiting = locked(&self.waiting).take();
        if let Some(waiting) = waiting {
            let Some(error) = error else {
                return miss(format!("{form:?} of p{id} succeeded without running its work"));
            };
            // The lease may be lost between its grant and the start of the work.
            if error.kind() != ErrorKind::Lost {
                waiting.fail(&error).await;
            }
            return;
        }
        let Some(mut stopped) = locked(&self.stopped).take() else {
            violate("the work outlived the call that supervised it".to_owned())
        };
        if !app.is_running() {
            return;
        }
        self.check_cancellation(&stopped);
        match form {
            Form::Lead => return,
            Form::WhileHeld | Form::SetWhileHeld => {}
            Form::Run | Form::RunOwned | Form::RunToCompletion | Form::SetRun | Form::Job => {
                stopped.endings.iter_mut().for_each(Ending::allow_unconfirmed);
                if let Some(error) = &error {
                    assert_progress!(
                        error.work_finished() == stopped.has_finished,
                        "{form:?} of p{id} misreports its work: {error}"
                    );
                }
            }
        }
        if error.is_some() {
            world.timeline.reach(if stopped.has_finished { FINISHED_AFTER_LOSS } else { CANCELLED });
        }
        Ending::check(&stopped.endings, error.as_ref());
    }

    /// Checks that the work was cancelled as soon as a lease was lost, and only then.
    fn check_cancellation(&self, stopped: &Stopped) {
        let Turn { app, form, .. } = self;
        let id = app.process.id;
        let lost: Vec<_> = stopped.endings.iter().filter(|ending| ending.loss.is_some()).collect();
        if *form == Form::RunToCompletion || lost.is_empty() {
            assert_progress!(stopped.has_finished, "{form:?} of p{id} cancelled its work");
            return;
        }
        for Ending { audit, .. } in lost {
            let Some(lost_at) = audit.lost_at() else { continue };
            let is_prompt = stopped.at <= lost_at + app.world.tolerance() || app.process.was_paused_since(lost_at);
            assert_safe_unless_stalled!(
                is_prompt,
                "{audit} was lost at {lost_at:?}, but {form:?} worked until {:?}",
                stopped.at
            );
        }
    }
}

impl PlannedBreak {
    async fn carry_out(self, name: LockName, holder: Holder) {
        sleep(self.delay).await;
        // An outage may fail either call.
        let holders = self.operator.locks.inspect(&name).await.unwrap_or_default();
        if let Some(victim) = holders.iter().find(|by| by.holder == Some(holder)) {
            let _ = incidents::remove(&self.operator, &name, victim, BreakMode::Now).await;
        }
    }
}

impl Running {
    async fn work(mut self, time: Duration) {
        // Unlike `Tenure::work`, this is not woken by a loss, which would hide a supervisor that is not.
        sleep(time).await;
        self.has_finished = true;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let endings = self.tenures.iter().map(Tenure::ending).collect();
        let stopped = Stopped { at: self.turn.app.world.now(), has_finished: self.has_finished, endings };
        locked(&self.turn.stopped).get_or_insert(stopped);
    }
}
