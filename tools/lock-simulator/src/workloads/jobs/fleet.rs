//! [`Fleet`]: the hosts of the job, its operator and its monitor.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{ErrorKind, Job, Run, Schedule};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::ledger::{self, Ledger, Pause, Replacement, Settings};
use crate::app::App;
use crate::deployment::{Deployment, Side};
use crate::failure::assert_progress;
use crate::hosts::Hosts;
use crate::scenario::{HostPlan, StoreKind};

pub(super) const NAME: &str = "job";
/// Pauses, edits, clock errors and long runs have no effect after this many periods.
pub(super) const EVENTFUL_PERIODS: u32 = 6;
/// The host whose clock is wrong.
const DISTURBED_HOST: usize = 0;

/// What the hosts are told to do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Repeat,
    /// Start the loops again, and catch up.
    CatchUp,
    Stop,
    End,
}

pub(super) struct Fleet {
    pub(super) hosts: Arc<Hosts>,
    pub(super) settings: Settings,
    pub(super) edit_at: Option<Duration>,
    /// Every planned time from this one on must run.
    pub(super) calm_from: Duration,
    pub(super) ending: Ending,
    pub(super) order: Mutex<Order>,
    /// Not a `watch` channel, which wakes its receivers in an order that the seed does not decide.
    pub(super) order_changed: Notify,
    pub(super) ledger: Mutex<Ledger>,
    /// Decides how long each run takes, and whether it fails.
    pub(super) random: Mutex<Random>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// Another process holds the lock for a whole period.
    Blockade,
    /// All hosts stop, and catch up when they return.
    Downtime,
    /// The job has more runs than it keeps records.
    ManyRuns,
    /// The same, and all of them fail.
    ManyFailures,
}

impl Ending {
    pub(super) fn choose(store: StoreKind, random: &mut Random) -> Ending {
        // A long ending costs as much as twenty others, and several times that on `lock-cas`. Retention is the same on
        // every store.
        if random.one_in(12) && !store.is_cas() {
            random.one_of(&[Ending::ManyRuns, Ending::ManyFailures])
        } else {
            random.one_of(&[Ending::Blockade, Ending::Downtime])
        }
    }
}

pub(super) fn schedule(period: Duration) -> Schedule {
    format!("{}s", period.as_secs()).parse::<Schedule>().unwrap().in_time_zone("UTC").unwrap()
}

impl Fleet {
    pub(super) fn job(&self, app: &App, period: Duration) -> Job {
        locked(&self.ledger).note_use(period);
        let job = app.locks.lock(NAME).wait(2 * period).on_schedule(schedule(period));
        if self.settings.attempts > 1 { job.max_attempts(self.settings.attempts) } else { job }
    }

    /// Repeats the job in each process of this host.
    pub(super) async fn run_host(self: Arc<Self>, host: usize) {
        loop {
            let app = self.hosts.app(host).await;
            // A crash cancels the task, and a panic has already been recorded.
            let _ = app.process.spawn(self.clone().run_process(host, app.clone())).await;
            if app.is_running() {
                return;
            }
        }
    }

    pub(super) fn give_order(&self, order: Order) {
        *locked(&self.order) = order;
        self.order_changed.notify_waiters();
    }

    async fn run_process(self: Arc<Self>, host: usize, app: App) {
        while app.is_running() {
            let changed = self.order_changed.notified();
            let order = *locked(&self.order);
            if order == Order::End {
                return;
            }
            let catches_up = self.settings.catches_up || order == Order::CatchUp;
            tokio::select! {
                biased;
                () = changed => {}
                () = self.repeat_all(host, &app, catches_up), if order != Order::Stop => {}
            }
        }
    }

    async fn repeat_all(self: &Arc<Self>, host: usize, app: &App, catches_up: bool) {
        let first = async {
            let Some(edit_at) = self.edit_at else { return self.repeat(app, self.settings.period, catches_up).await };
            tokio::select! {
                biased;
                () = app.world.timeline.sleep_until(edit_at) => {}
                () = self.repeat(app, self.settings.period, catches_up) => return,
            }
            if host == DISTURBED_HOST && self.could_postdate_edit() {
                app.world.timeline.sleep_until(self.clock_corrected_at() + ledger::ROUNDING).await;
            }
            app.process.note("uses the edited schedule");
            self.repeat(app, self.settings.edited_period, true).await;
        };
        let second = async {
            if let Some(period) = self.settings.second_period {
                self.repeat(app, period, catches_up).await;
            }
        };
        tokio::join!(first, second);
    }

    /// A change applies from the time on the clock of whoever makes it. So an edit by a host whose clock is far ahead
    /// would stop the job for longer than the simulation lasts.
    fn could_postdate_edit(&self) -> bool {
        let replacement = locked(&self.ledger).replacement;
        let is_made = replacement.is_some_and(|replacement| replacement.confirmed_at.is_some());
        !is_made && self.settings.second_period.is_none() && self.settings.clock_error > 2 * self.settings.period
    }

    fn clock_corrected_at(&self) -> Duration {
        (EVENTFUL_PERIODS - 2) * self.settings.period
    }

    async fn repeat(self: &Arc<Self>, app: &App, period: Duration, catches_up: bool) {
        let job = self.job(app, period);
        let job = if catches_up { job.catch_up() } else { job };
        let ended = job.repeat(|run| self.clone().work(app.clone(), run, false)).await;
        assert_progress!(ended.is_ok() && !app.is_running(), "the loop ended by itself: {ended:?}");
    }

    pub(super) async fn work(self: Arc<Self>, app: App, run: Arc<Run>, is_manual: bool) -> Result<(), &'static str> {
        let period = self.settings.period;
        let may_overrun = app.world.now() < (EVENTFUL_PERIODS - 2) * period;
        let (time, succeeds) = {
            let mut random = locked(&self.random);
            let time = if may_overrun && random.one_in(6) { period * 5 / 4 } else { random.duration_below(period / 6) };
            let is_broken = self.ending == Ending::ManyFailures && app.world.now() > self.calm_from;
            (time, !is_broken && !random.one_in(3))
        };
        app.process.note(format!("starts attempt {} for {}", run.attempt(), run.period()));
        let index = locked(&self.ledger).note_start(run.record(), &app.process, is_manual);
        app.process.run(sleep(time)).await;
        app.process.note(if succeeds { "completes its run" } else { "fails its run" });
        locked(&self.ledger).note_end(index, succeeds);
        if succeeds { Ok(()) } else { Err("broken") }
    }

    /// Sets the clock of one host forward or back, and later corrects it.
    pub(super) async fn disturb_clock(self: Arc<Self>, mut random: Random) {
        let timeline = &self.hosts.world.timeline;
        let period = self.settings.period;
        let millis = i64::try_from(self.settings.clock_error.as_millis()).unwrap();
        sleep(random.duration_below(2 * period)).await;
        self.hosts.set_clock_error(DISTURBED_HOST, random.one_of(&[millis, -millis]));
        timeline.sleep_until(self.clock_corrected_at()).await;
        self.hosts.set_clock_error(DISTURBED_HOST, 0);
    }

    pub(super) async fn connect(&self, random: &mut Random) -> App {
        self.hosts.connect(Deployment::Only(Side::First), HostPlan::RELIABLE, random).await
    }

    /// Declares the first schedule, and some time before the hosts get the edited one, replaces it.
    pub(super) async fn declare(self: Arc<Self>, mut random: Random) {
        let app = self.connect(&mut random).await;
        let Settings { period, edited_period, .. } = self.settings;
        let confirmation = |declared: lock_core::Result<()>| match declared {
            Ok(()) => Some(app.world.date()),
            Err(error) => {
                assert_progress!(error.is_retryable(), "a declaration failed: {error:?}");
                None
            }
        };
        if !random.one_in(3)
            && let Some(declared_at) = self.declare_first(&app).await.and_then(confirmation)
        {
            locked(&self.ledger).declared_at.insert(period, declared_at);
            if let Some(edit_at) = self.edit_at
                && app.world.now() < edit_at
            {
                app.world.timeline.sleep_until(edit_at - random.duration_below(period)).await;
                app.process.note("replaces the schedule");
                locked(&self.ledger).replacement = Some(Replacement { confirmed_at: None });
                let confirmed_at =
                    confirmation(self.job(&app, edited_period).declare_replacing(&schedule(period)).await);
                locked(&self.ledger).replacement = Some(Replacement { confirmed_at });
            }
        }
        app.close().await;
    }

    /// Gives up when the hosts get the edited schedule, because a later declaration of the first would undo the edit.
    async fn declare_first(&self, app: &App) -> Option<lock_core::Result<()>> {
        let job = self.job(app, self.settings.period);
        let Some(edit_at) = self.edit_at else { return Some(job.declare().await) };
        tokio::select! {
            biased;
            () = app.world.timeline.sleep_until(edit_at) => None,
            declared = job.declare() => Some(declared),
        }
    }

    pub(super) async fn operate(self: Arc<Self>, mut random: Random) {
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
            Err(error) => assert_progress!(error.is_retryable(), "a pause failed: {error:?}"),
        }
        locked(&self.ledger).pause = Some(pause);

        if random.one_in(2) {
            sleep(random.duration_below(length)).await;
            app.process.note("resumes the job");
            pause.resumed_at = Some(world.date());
            locked(&self.ledger).pause = Some(pause);
            if let Err(error) = app.locks.resume_job(NAME).await {
                assert_progress!(error.is_retryable(), "a resume failed: {error:?}");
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
            assert_progress!(
                error.is_retryable() || error.kind() == ErrorKind::Lost,
                "a start by hand failed: {error:?}"
            );
        }
    }

    pub(super) async fn monitor(self: Arc<Self>, mut random: Random) {
        let app = self.connect(&mut random).await;
        let world = &app.world;
        let interval = self.settings.period / 4;
        let mut next = random.duration_below(interval);
        while *locked(&self.order) != Order::End {
            world.timeline.sleep_until(next).await;
            // A long ending would otherwise take most of the simulator's time.
            next += if next > self.calm_from + 10 * self.settings.period { 21 * interval } else { interval };
            let asked_at = world.date();
            match app.locks.job_health(NAME, None).await {
                Ok(statuses) => locked(&self.ledger).check_health(&statuses, asked_at),
                Err(error) => {
                    assert_progress!(error.is_retryable() && world.now() < self.calm_from, "a check failed: {error:?}")
                }
            }
        }
        app.close().await;
    }
}
