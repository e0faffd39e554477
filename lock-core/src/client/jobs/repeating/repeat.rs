//! [`Job::repeat`]: starts each planned run, without cron.
//!
//! The loop alternates between a tick, which waits for a planned time, and the attempts to run that time. Its position
//! is the job's `started_at`: `None` before the first tick, and then the time of the last one. The position moves back
//! only with the clock, and `passed` then keeps the loop from ticking for a planned time again.

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;

use super::passed::MAX_CLOCK_STEP;
use super::unfinished::wait_for_unfinished_run;
use crate::client::engine::{Engine, Phase};
use crate::client::jobs::calendar::{Interval, Schedule};
use crate::client::jobs::job::{Job, Plan};
use crate::client::jobs::records::identity::RunId;
use crate::client::jobs::schedules::declare::declare_loop;
use crate::client::jobs::schedules::definition::Declaration;
use crate::client::jobs::starting::rules::Trigger;
use crate::client::jobs::starting::run::Run;
use crate::client::jobs::work::OnLoss;
use crate::client::locks::{Guard, MaybeRan};
use crate::support::input::likely_mistake::MISTAKE_TARGET;
use crate::support::retry::is_lasting_denial;
use crate::support::runtime;
use crate::types::{Error, ErrorKind, Result};

/// The end of a tick's wait.
struct Due {
    planned: SystemTime,
    /// The last reading of the clock.
    now: SystemTime,
}

impl<G: Guard> Job<G> {
    /// Makes [`repeat`](Job::repeat) begin with the latest planned time instead of the next one, so that a run that
    /// was missed while all hosts were down takes place late.
    ///
    /// A time from before the store knew the schedule is not caught up, because it may have run elsewhere. So a new job
    /// waits for its next planned time, unless it [takes the place](Job::declare) of a schedule that had the same run
    /// outstanding. To run the latest time anyway, start it [by hand](Job::at).
    #[must_use]
    pub fn catch_up(self) -> Self {
        self.catch_up_within(Duration::MAX)
    }

    /// Like [`catch_up`](Job::catch_up), but the late run starts at most `limit` after its planned time.
    #[must_use]
    pub fn catch_up_within(mut self, limit: Duration) -> Self {
        self.catch_up_limit = Some(limit);
        self
    }

    /// Tells a catch-up that the loop was launched at `time`, and has been connecting since. It is for the command.
    #[doc(hidden)]
    #[must_use]
    pub fn launched_at(mut self, time: SystemTime) -> Self {
        self.launched_at = Some(time);
        self
    }

    /// Runs `work` at each planned time that no other host runs, with [retries](Job::retry) if they are enabled, until
    /// the handle is shut down. Failed runs, missed runs and outages are logged as warnings, and do not end the loop.
    /// A panic of `work` does end it.
    ///
    /// The loop stores its schedule when it begins, so that monitors know the job before its first run.
    /// [`tick`](Job::tick) describes what happens after a restart, or when the clock is set back.
    ///
    /// Each run is a separate task, which is cancelled only if its lease is lost.
    /// [`Locks::shutdown`](crate::Locks::shutdown) waits for a run in progress, and this future then returns `Ok`.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// # async fn build_report(_: &str) -> std::io::Result<()> { Ok(()) }
    /// # async fn serve_until_stopped() {}
    /// let job = locks.lock("nightly-report").on_schedule("0 3 * * *".parse()?);
    /// let reports = job.repeat(|run| async move { build_report(run.period()).await });
    /// let service = async {
    ///     serve_until_stopped().await;
    ///     locks.shutdown(std::time::Duration::from_secs(20)).await;
    ///     Ok(())
    /// };
    /// // If the loop fails, the service ends too, so that its supervisor restarts it.
    /// tokio::try_join!(reports, service)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`tick`](Job::tick); or [`InvalidConfig`](ErrorKind::InvalidConfig) for an invalid setting of the lock;
    /// [`Denied`](ErrorKind::Denied) once the store has refused a run access for 30 seconds.
    ///
    /// # Panics
    ///
    /// A panic of `work` is recorded as a failure, and resumed in this future. That ends the loop on this host, even
    /// with retries, so a service should await a spawned `repeat` while it runs, and not only at shutdown.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future starts no further run; one in progress continues. A run that is being started may show as
    /// abandoned, which a shutdown avoids.
    pub fn repeat<F, W, E>(&self, work: F) -> impl Future<Output = Result<()>> + use<G, F, W, E>
    where
        F: FnMut(Arc<Run<G>>) -> W,
        W: Future<Output = Result<(), E>> + Send + 'static,
        E: Display + Send + 'static,
    {
        let mut job = self.clone();
        let mut work = Box::new(work);
        async move {
            loop {
                match job.tick().await {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::Closed => return Ok(()),
                    Err(error) => return Err(error),
                }
                loop {
                    let ended = job.run_in_task(&mut *work, OnLoss::Cancel).await;
                    if !job.should_retry(ended)? {
                        break;
                    }
                }
            }
        }
    }

    /// Waits until the next planned time, and makes it the [start time](Job::started_at) of this job. It is the
    /// step of a custom loop around [`start`](Job::start) or [`run_once`](Job::run_once).
    ///
    /// It returns at once if a planned time has passed since the last tick. After a longer gap, it returns once for
    /// the last period that is over, so that a start records it as missed. From the first tick on, a job
    /// [per period](crate::Lock::once_per) behaves like one [on a schedule](crate::Lock::on_schedule).
    ///
    /// With [retries](Job::retry), the first tick also returns for the current period if its run has failed, was
    /// interrupted or is still running, and has attempts left. A restarted process thus continues its predecessor's run.
    ///
    /// A clock that is set back is followed. After a step of up to three hours, the planned times for which this job
    /// has already ticked are skipped with a warning. After a larger one, only their records prevent a second run.
    ///
    /// # Errors
    ///
    /// [`Closed`](ErrorKind::Closed) once the handle is closed; [`InvalidConfig`](ErrorKind::InvalidConfig) for a job
    /// without a schedule, or one that is started [by hand](Job::at);
    /// [`InvalidName`](ErrorKind::InvalidName) or [`TooWeak`](ErrorKind::TooWeak) as for a start.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn tick(&mut self) -> Result<()> {
        let (Plan::Schedule(schedule) | Plan::Period(schedule)) = self.plan.clone() else {
            return Err(Error::invalid_config("a job for one ID cannot be repeated; use on_schedule or once_per"));
        };
        if self.trigger.is_manual() {
            return Err(Error::invalid_config("a job that is started by hand cannot be repeated; remove at and again"));
        }
        schedule.refuse_ambiguity()?;
        let engine = self.run_log()?.engine;
        let began = engine.clock.wall_time();
        let due = self.wait_until_due(&engine, &schedule, began).await?;
        let period = schedule.period_of_start(due.planned)?;

        debug_assert!(due.planned <= due.now, "a tick ended before its planned time");

        // Nothing below waits or fails, so a cancelled tick uses up no planned time.
        let is_first_tick = self.started_at.is_none();
        self.trigger = match self.catch_up_limit {
            Some(max_lateness) if is_first_tick && period.start < began => {
                Trigger::CatchUp { max_lateness, loop_began: self.launched_at.unwrap_or(began) }
            }
            _ => Trigger::Regular,
        };
        // A period that is over gets no run, so it is still due if the clock returns to it.
        if due.now < period.end {
            self.passed.add(period);
        }
        self.lock.ignore_default_wait();
        self.plan = Plan::Schedule(schedule);
        self.started_at = Some(due.planned);
        Ok(())
    }

    /// Waits for the next planned time, or for an unfinished run of the current one.
    async fn wait_until_due(&mut self, engine: &Arc<Engine>, schedule: &Schedule, began: SystemTime) -> Result<Due> {
        let mut next = self.next_time(schedule, began)?;
        // A process that has just started may replace one that was interrupted in the current period.
        let resumes = self.retries && self.started_at.is_none();
        let mut current = schedule.interval_at(began)?;
        let mut unfinished = self.unfinished_run(schedule, &current)?;
        let declaration = Declaration { schedule: schedule.clone(), has_planned_times: true, grace: self.grace };
        // This runs during the wait, so that an outage delays no planned time. A run stores its schedule anyway.
        let mut declared = Box::pin(declare_loop(self.run_log()?, declaration, began));
        // The clock may also have been set back since the last tick.
        let mut last_reading = began.max(self.started_at.unwrap_or(began));
        loop {
            drop(engine.admit()?);
            engine.lifecycle.refuse_from(Phase::Draining)?;
            let now = engine.clock.wall_time();
            if now < last_reading {
                let step = last_reading.duration_since(now).unwrap_or_default();
                current = schedule.interval_at(now)?;
                unfinished = self.unfinished_run(schedule, &current)?;
                next = self.follow_clock(&current, step, next);
            }
            last_reading = now;
            next = self.skip_passed(schedule, next)?;
            if now >= next {
                return Ok(Due { planned: next, now });
            }
            // A shutdown and a new planned time both take precedence over the unfinished run. The next pass sees them.
            tokio::select! {
                biased;
                () = engine.lifecycle.reached(Phase::Draining) => {}
                () = runtime::on_any_runtime(engine.clock.sleep_towards(next)) => {}
                () = &mut declared, if !self.is_declared => self.is_declared = true,
                () = &mut unfinished, if resumes => return Ok(Due { planned: current.start, now }),
            }
        }
    }

    /// Returns a future that completes once this period has a run that may need another attempt. It is boxed, so that
    /// the future of the loop stays small.
    fn unfinished_run(&self, schedule: &Schedule, period: &Interval) -> Result<BoxFuture<'static, ()>> {
        let id = RunId::Planned(schedule.clone(), period.clone());
        let log = self.run_log()?;
        let attempts = self.retries(Some(period)).attempts;
        Ok(Box::pin(wait_for_unfinished_run(log, id, attempts)))
    }

    /// Continues from `current`, the period to which the clock was set back by `step`. Returns the next planned time.
    fn follow_clock(&mut self, current: &Interval, step: Duration, next: SystemTime) -> SystemTime {
        if step > MAX_CLOCK_STEP {
            self.passed.clear();
        }
        // The job keeps its new position even if this tick is cancelled.
        if self.started_at.is_some() {
            self.started_at = Some(current.start);
        }
        next.min(current.end)
    }

    /// Skips the planned times that this loop passed before its clock was set back, and warns of the pause.
    fn skip_passed(&self, schedule: &Schedule, planned: SystemTime) -> Result<SystemTime> {
        let next = self.passed.skip(planned);
        if next != planned {
            let name = self.lock.name()?;
            let period = schedule.interval_at(next)?.id;
            tracing::warn!(
                target: MISTAKE_TARGET,
                may_not_exclude = true,
                "this host's clock was set back, and \"{name}\" has already passed the coming planned times; it \
                 continues with the run for {period}"
            );
        }
        Ok(next)
    }

    /// The time that a tick waits for, which may have passed.
    fn next_time(&self, schedule: &Schedule, now: SystemTime) -> Result<SystemTime> {
        let current = schedule.interval_at(now)?;
        let Some(last) = self.started_at else {
            return Ok(if self.catch_up_limit.is_some() { now } else { current.end });
        };
        let next = schedule.interval_of_start(last)?.end;
        if next >= current.start {
            return Ok(next);
        }
        // Of the periods that went by without a tick, only the last gets one.
        let previous = schedule.interval_at(current.start - Duration::from_millis(1))?;
        Ok(next.max(previous.start))
    }

    /// Logs how an attempt of the loop ended. Returns true if its period may need another.
    pub(crate) fn should_retry<E: Display>(&self, ended: Result<MaybeRan<Result<(), E>>>) -> Result<bool> {
        let name = self.lock.name()?;
        match ended {
            Ok(MaybeRan::Skipped | MaybeRan::Ran(Ok(()))) => Ok(false),
            Ok(MaybeRan::Ran(Err(error))) => {
                tracing::warn!(%name, %error, "a scheduled run failed");
                Ok(self.retries)
            }
            Err(error) if is_lasting_denial(&error) => Err(error),
            Err(error) => match error.kind() {
                ErrorKind::InvalidName | ErrorKind::InvalidConfig | ErrorKind::TooWeak => Err(error),
                ErrorKind::Closed | ErrorKind::Cancelled => Ok(false),
                kind => {
                    tracing::warn!(%name, %error, "a scheduled run was missed or stopped");
                    Ok(self.retries && kind == ErrorKind::Lost)
                }
            },
        }
    }
}
