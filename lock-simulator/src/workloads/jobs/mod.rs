//! Every host repeats one job, while an operator pauses it, runs it by hand and edits its schedule, and a clock is wrong.
//!
//! A monitor asks for the job's health four times per period. [`Ledger`] has the rules.

mod ledger;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{ErrorKind, Job, Run, Schedule};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::ledger::{Ledger, Pause, Settings};
use super::workload::Workload;
use crate::app::App;
use crate::hosts::Hosts;
use crate::scenario::HostPlan;
use crate::stores::{Deployment, Side};

pub(super) const WORKLOAD: Workload = Workload {
    name: "jobs",
    // A quorum keeps no run records.
    weight: |scenario| usize::from(!scenario.is_large && !scenario.store.is_quorum()),
    prepare: |scenario, random| {
        // The workload sets the clock errors itself.
        scenario.has_drift = false;
        scenario.spread_faults(6 * scenario.ttl, random);
    },
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: ledger::RARE_PATHS,
    runs_alone: true,
};

const NAME: &str = "job";
/// Pauses, edits, clock errors and long runs have no effect after this many periods.
const EVENTFUL_PERIODS: u32 = 6;
const LARGE_CLOCK_ERROR: Duration = Duration::from_secs(70 * 60);

struct Fleet {
    hosts: Arc<Hosts>,
    settings: Settings,
    catches_up: bool,
    edit_at: Option<Duration>,
    /// Every planned time from this one on must run.
    calm_from: Duration,
    end: Duration,
    ledger: Mutex<Ledger>,
    /// Decides how long each run takes, and whether it fails.
    random: Mutex<Random>,
}

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let world = hosts.world.clone();
    let period = 3 * world.scenario.ttl;
    let clock_errors = [Duration::ZERO, Duration::ZERO, period / 10, period * 3 / 2, LARGE_CLOCK_ERROR];
    let settings = Settings {
        period,
        edited_period: 4 * world.scenario.ttl,
        attempts: random.one_of(&[1, 2, 3]),
        clock_error: random.one_of(&clock_errors),
    };
    let calm_from = world.scenario.settled_at().max(EVENTFUL_PERIODS * period);
    let fleet = Arc::new(Fleet {
        hosts: hosts.clone(),
        settings,
        catches_up: random.one_in(2),
        edit_at: random.one_in(3).then(|| period + random.duration_below(3 * period)),
        calm_from,
        end: calm_from + 2 * settings.edited_period,
        ledger: Mutex::new(Ledger::new(world.clone(), settings)),
        random: Mutex::new(Random::new(random.next_u64())),
    });

    let mut tasks = JoinSet::new();
    for host in 0..hosts.count() {
        tasks.spawn(fleet.clone().run_host(host));
    }
    tasks.spawn(fleet.clone().disturb_clock(Random::new(random.next_u64())));
    tasks.spawn(fleet.clone().operate(Random::new(random.next_u64())));
    tasks.spawn(fleet.clone().monitor(Random::new(random.next_u64())));
    tasks.join_all().await;
    locked(&fleet.ledger).check_progress(calm_from, fleet.end);
}

impl Fleet {
    fn job(&self, app: &App, period: Duration) -> Job {
        let schedule: Schedule = format!("{}s", period.as_secs()).parse().unwrap();
        let job = app.locks.lock(NAME).wait(2 * period).on_schedule(schedule.in_time_zone("UTC").unwrap());
        if self.settings.attempts > 1 { job.max_attempts(self.settings.attempts) } else { job }
    }

    /// Repeats the job in each process of this host.
    async fn run_host(self: Arc<Self>, host: usize) {
        loop {
            let app = self.hosts.app(host).await;
            // A crash cancels the task, and a panic has already been recorded.
            let _ = app.process.spawn(self.clone().run_process(app.clone())).await;
            if app.is_running() {
                return;
            }
        }
    }

    async fn run_process(self: Arc<Self>, app: App) {
        let job = self.job(&app, self.settings.period);
        let job = if self.catches_up { job.catch_up() } else { job };
        self.repeat_until(&app, job, self.edit_at.unwrap_or(self.end)).await;
        if self.edit_at.is_some() && app.is_running() {
            app.process.note("uses the edited schedule");
            locked(&self.ledger).note_edit();
            let edited = self.job(&app, self.settings.edited_period).catch_up();
            self.repeat_until(&app, edited, self.end).await;
        }
    }

    async fn repeat_until(self: &Arc<Self>, app: &App, job: Job, end: Duration) {
        tokio::select! {
            biased;
            () = app.world.timeline.sleep_until(end) => {}
            ended = job.repeat(|run| self.clone().work(app.clone(), run, false)) => {
                assert!(ended.is_ok() && !app.is_running(), "the loop ended by itself: {ended:?}");
            }
        }
    }

    async fn work(self: Arc<Self>, app: App, run: Arc<Run>, is_manual: bool) -> Result<(), &'static str> {
        let period = self.settings.period;
        let may_overrun = app.world.now() < (EVENTFUL_PERIODS - 2) * period;
        let (time, succeeds) = {
            let mut random = locked(&self.random);
            let time = if may_overrun && random.one_in(6) { period * 5 / 4 } else { random.duration_below(period / 6) };
            (time, !random.one_in(3))
        };
        app.process.note(format!("starts attempt {} for {}", run.attempt(), run.period()));
        let index = locked(&self.ledger).note_start(run.record(), &app.process, is_manual);
        app.process.run(sleep(time)).await;
        app.process.note(if succeeds { "completes its run" } else { "fails its run" });
        locked(&self.ledger).note_end(index, succeeds);
        if succeeds { Ok(()) } else { Err("broken") }
    }

    /// Sets the clock of one host forward or back, and later corrects it.
    async fn disturb_clock(self: Arc<Self>, mut random: Random) {
        let timeline = &self.hosts.world.timeline;
        let period = self.settings.period;
        let millis = i64::try_from(self.settings.clock_error.as_millis()).unwrap();
        sleep(random.duration_below(2 * period)).await;
        self.hosts.set_clock_error(0, random.one_of(&[millis, -millis]));
        timeline.sleep_until((EVENTFUL_PERIODS - 2) * period).await;
        self.hosts.set_clock_error(0, 0);
    }

    async fn connect(&self, random: &mut Random) -> App {
        self.hosts.connect(Deployment::Only(Side::First), HostPlan::RELIABLE, random).await
    }

    async fn operate(self: Arc<Self>, mut random: Random) {
        let app = self.connect(&mut random).await;
        let period = self.settings.period;
        app.world.timeline.sleep_until(period + random.duration_below(2 * period)).await;
        if random.one_in(2) {
            self.pause(&app, &mut random).await;
        }
        if random.one_in(2) && app.world.now() < (EVENTFUL_PERIODS - 2) * period {
            self.run_by_hand(&app, &mut random).await;
        }
        app.close().await;
    }

    async fn pause(&self, app: &App, random: &mut Random) {
        let world = &app.world;
        let length = 2 * self.settings.period;
        let mut pause =
            Pause { from: world.date(), until: world.date() + length, confirmed_at: None, resumed_at: None };
        app.process.note("pauses the job");
        locked(&self.ledger).pause = Some(pause);
        match app.locks.pause_job(NAME, length).await {
            Ok(is_paused) => pause.confirmed_at = is_paused.then(|| world.date()),
            Err(error) => assert!(error.is_retryable(), "a pause failed: {error:?}"),
        }
        locked(&self.ledger).pause = Some(pause);

        if random.one_in(2) {
            sleep(random.duration_below(length)).await;
            app.process.note("resumes the job");
            pause.resumed_at = Some(world.date());
            locked(&self.ledger).pause = Some(pause);
            if let Err(error) = app.locks.resume_job(NAME).await {
                assert!(error.is_retryable(), "a resume failed: {error:?}");
            }
        }
    }

    async fn run_by_hand(self: &Arc<Self>, app: &App, random: &mut Random) {
        let period = self.settings.period;
        let planned = ledger::latest_planned_time(app.world.date(), period) - period;
        let mut job = self.job(app, period).at(planned);
        if random.one_in(2) {
            locked(&self.ledger).repeated = Some(planned);
            job = job.again();
        }
        app.process.note("starts the previous planned time by hand");
        if let Err(error) = job.run_owned(|run| self.clone().work(app.clone(), run, true)).await {
            assert!(error.is_retryable() || error.kind() == ErrorKind::Lost, "a start by hand failed: {error:?}");
        }
    }

    async fn monitor(self: Arc<Self>, mut random: Random) {
        let app = self.connect(&mut random).await;
        let world = &app.world;
        let interval = self.settings.period / 4;
        let mut next = random.duration_below(interval);
        while next < self.end {
            world.timeline.sleep_until(next).await;
            next += interval;
            let asked_at = world.date();
            match app.locks.job_health(NAME, None).await {
                Ok(statuses) => locked(&self.ledger).check_health(&statuses, asked_at),
                Err(error) => {
                    assert!(error.is_retryable() && world.now() < self.calm_from, "a check failed: {error:?}")
                }
            }
        }
        app.close().await;
    }
}
