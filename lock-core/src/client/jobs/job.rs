//! [`Job`]: the settings of work that runs once per period.

use std::time::{Duration, SystemTime};

use jiff::civil::DateTime;
use tokio::sync::watch;

use super::calendar::{Interval, Period, Schedule};
use super::records::format::Contents;
use super::records::identity::RunId;
use super::records::log::RunLog;
use super::repeating::passed::PassedTimes;
use super::schedules::definition::Declaration;
use super::starting::rules::{Retries, Rules, Trigger};
use super::starting::run::Start;
use super::starting::start::Starter;
use super::starting::warnings;
use crate::client::engine::Phase;
use crate::client::locks::{Guard, Lock, LockGuard, Locks};
use crate::support::retry::Retry;
use crate::types::{Error, Guarantees, Result};

/// The defaults of [`Job::retry`] on a schedule.
const DEFAULT_ATTEMPTS: u32 = 3;
const DEFAULT_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Work that runs at most once per period, however many hosts start it. Created by [`Lock::on_schedule`],
/// [`Lock::once_per`] or [`Lock::once_for`].
///
/// Before the work starts, the holder of the lock writes a [`RunRecord`](crate::RunRecord) to the store. The record
/// has no TTL, but a name keeps only [64 records](crate::RunRecord::KEPT). Beyond those, it remembers which past periods
/// have run, and [all its IDs](Lock::once_for).
///
/// A name is one job, and has one schedule. A start with another schedule [changes it](Job::declare). So give a daily
/// and a weekly backup a name each, and a lock that both hold with [`also`](Job::also).
///
/// ```
/// # use lock_core as leasehold;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
/// let job = locks.lock("nightly-report").on_schedule("0 3 * * *".parse()?);
/// match job.run_once(async |run| std::io::Result::Ok(format!("report for {}", run.period()))).await?.transpose()? {
///     Some(report) => println!("{report}"),
///     None => println!("another host has started this report"),
/// }
/// # Ok(()) }
/// ```
///
/// That starts the run that is due now. To start each planned run without cron, use [`repeat`](Job::repeat).
#[derive(Debug)]
pub struct Job<G: Guard = LockGuard> {
    pub(super) lock: Lock<G>,
    also: Vec<Lock<G>>,
    pub(super) plan: Plan,
    pub(super) started_at: Option<SystemTime>,
    /// The planned time that an operator named.
    at: Option<NamedTime>,
    pub(super) grace: Option<Duration>,
    /// True once a loop has stored its schedule.
    pub(super) is_declared: bool,
    pub(super) trigger: Trigger,
    /// How late the first run of a loop may be, if it catches up.
    pub(super) catch_up_limit: Option<Duration>,
    /// When a loop began, if that was before its first tick.
    pub(super) launched_at: Option<SystemTime>,
    pub(super) passed: PassedTimes,
    pub(super) retries: bool,
    max_attempts: Option<u32>,
    retry_delay: Option<Duration>,
    /// Set by [`watch_recording`].
    recording: Option<watch::Sender<bool>>,
}

#[derive(Clone, Debug)]
pub(super) enum Plan {
    Schedule(Schedule),
    /// A start belongs to the period that contains it, and waits like a lock.
    Period(Schedule),
    Id(String),
}

#[derive(Clone, Copy, Debug)]
enum NamedTime {
    Instant(SystemTime),
    /// In the job's time zone, which is known only once its definition has been read.
    Wall(DateTime),
}

/// Like [`Job::at`], for a time in the job's zone.
pub fn at_wall_time<G: Guard>(job: Job<G>, time: DateTime) -> Job<G> {
    job.at_named(NamedTime::Wall(time))
}

/// Returns a copy of the job for one start, and a flag that is true while that start has the locks or may have written
/// its record. While the flag is false, the start can be dropped without using up its period.
pub fn watch_recording<G: Guard>(job: &Job<G>) -> (Job<G>, watch::Receiver<bool>) {
    let (sender, receiver) = watch::channel(false);
    (Job { recording: Some(sender), ..job.clone() }, receiver)
}

/// # Jobs
impl<G: Guard> Lock<G> {
    /// Returns a job that runs under this lock at most once for each planned time.
    ///
    /// A start belongs to the latest planned time, or to the next one if it is
    /// [a few seconds early](Schedule::period_of_start). It waits for the lock and through outages of the store, until
    /// the next planned time or this lock's own [`wait`](Lock::wait) limit. If no host has started the run by then,
    /// it is recorded as [missed](crate::RunOutcome::Missed), and the start fails.
    pub fn on_schedule(mut self, schedule: Schedule) -> Job<G> {
        schedule.warn_of_mistakes();
        self.ignore_default_wait();
        Job::new(self, Plan::Schedule(schedule))
    }

    /// Returns a job that runs under this lock at most once in each calendar period. The period is the one in
    /// which the job is started, by this host's clock, even if it then waits for the lock.
    ///
    /// To pass a `Duration`, write `once_per(duration.try_into()?)`.
    pub fn once_per(self, period: Period) -> Job<G> {
        Job::new(self, Plan::Period(period.into()))
    }

    /// Like [`once_per`](Lock::once_per), in the job's stored time zone, or in the host's for a new job. It is for the
    /// command.
    #[doc(hidden)]
    pub fn once_per_in_job_zone(self, period: Period) -> Job<G> {
        Job::new(self, Plan::Period(Schedule::without_zone(period)))
    }

    /// Returns a job that runs under this lock at most once for this ID, such as the name of an input file. The ID
    /// has 1 to [`RunRecord::MAX_TEXT_BYTES`](crate::RunRecord::MAX_TEXT_BYTES) bytes and no control characters.
    ///
    /// A name remembers every ID until you [clear](Locks::clear_run) it or [prune](Locks::prune_runs) the job. So an ID
    /// that should recur, such as a time of day, must include the date.
    pub fn once_for(self, id: impl Into<String>) -> Job<G> {
        Job::new(self, Plan::Id(id.into()))
    }
}

/// # Settings
impl<G: Guard> Job<G> {
    fn new(lock: Lock<G>, plan: Plan) -> Job<G> {
        Job {
            lock,
            also: Vec::new(),
            plan,
            started_at: None,
            at: None,
            grace: None,
            is_declared: false,
            trigger: Trigger::Regular,
            catch_up_limit: None,
            launched_at: None,
            passed: PassedTimes::default(),
            retries: false,
            max_attempts: None,
            retry_delay: None,
            recording: None,
        }
    }

    /// Also starts a period whose last run failed or was abandoned. The work can then run more than once, so
    /// it must be safe to repeat. While another host runs the period, this one waits as a standby; the default
    /// wait limit of [`Locks`] does not apply to it.
    ///
    /// A job [on a schedule](Lock::on_schedule) has 3 attempts, which are 10 seconds apart, or a tenth of the time
    /// between planned runs if that is less. Other jobs have no limit and no delay.
    #[must_use]
    pub fn retry(mut self) -> Self {
        self.lock.ignore_default_wait();
        self.retries = true;
        self
    }

    /// Enables [`retry`](Job::retry), with at most this many attempts per period on all hosts together. The
    /// first attempt always takes place.
    #[must_use]
    pub fn max_attempts(self, attempts: u32) -> Self {
        Job { max_attempts: Some(attempts), ..self.retry() }
    }

    /// Enables [`retry`](Job::retry), with this delay between the end of an attempt and the next.
    #[must_use]
    pub fn retry_delay(self, delay: Duration) -> Self {
        Job { retry_delay: Some(delay), ..self.retry() }
    }

    /// Sets how long after its planned time a run may start before [monitors](crate::Locks::job_health) count it as missed. This
    /// is stored with the schedule, and overrides their grace. It may exceed the period, so that a run which is left
    /// out raises no alert if a later one succeeds in time. It applies only to a job [on a schedule](Lock::on_schedule).
    #[must_use]
    pub fn missed_after(self, grace: Duration) -> Self {
        Job { grace: Some(grace), ..self }
    }

    /// Also holds this lock during each run. The locks are acquired as by [`Locks::all`], within
    /// the wait limit of the job's own lock, which keeps the records.
    #[must_use]
    pub fn also(mut self, lock: Lock<G>) -> Self {
        self.also.push(lock);
        self
    }

    /// Chooses the period by this time instead of the current one. Pass the time at which the program started if
    /// connecting may take long, or the planned time if your scheduler knows it.
    ///
    /// A job [per period](Lock::once_per) can backfill earlier periods this way. As with [`at`](Job::at), the start
    /// fails with [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if its period is over, and may have run and lost
    /// its record. That includes the retry of a failed period, so retry each one before you go on. Backfill in order,
    /// oldest or newest first: a job remembers only 16 separate ranges of such periods, and beyond that it also
    /// refuses some periods between them.
    ///
    /// A job [on a schedule](Lock::on_schedule) reports a period that is over as missed.
    #[must_use]
    pub fn started_at(self, time: SystemTime) -> Self {
        Job { started_at: Some(time), ..self }
    }

    /// Starts the run of this planned time by hand, however long ago it was, and even if the job is
    /// [paused](crate::Locks::pause_job). As usual, a time that has a run is skipped unless it may be
    /// [retried](Job::retry). The start waits like a lock, and records no missed run. It uses the job's stored time
    /// zone unless the schedule names one. If the job has no active schedule, monitors expect the planned times of an
    /// unknown one from then on.
    ///
    /// The start fails with [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if `time` is not a planned time, has not
    /// come yet, or may have run and lost its record since.
    #[must_use]
    pub fn at(self, time: SystemTime) -> Self {
        self.at_named(NamedTime::Instant(time))
    }

    fn at_named(mut self, time: NamedTime) -> Self {
        self.at = Some(time);
        if self.trigger != Trigger::Again {
            self.trigger = Trigger::Manual;
        }
        self
    }

    /// Makes **every start** run, as the next attempt of its period, whatever the records say. Use it with
    /// [`at`](Job::at) to repeat a run by hand. The new record replaces the old one.
    #[must_use]
    pub fn again(self) -> Self {
        Job { trigger: Trigger::Again, ..self }
    }
}

/// # Starting a run without a closure
impl<G: Guard> Job<G> {
    /// Acquires the lock and records a run, unless the period has one. It waits for the lock only as long as
    /// the period may still need this caller.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`TooWeak`](crate::ErrorKind::TooWeak) if the store keeps no
    /// [run records](Guarantees::run_records); [`Lost`](crate::ErrorKind::Lost) if the lease was lost first.
    /// After an error of the store, the period may be recorded as started although no work began.
    ///
    /// A missed run is [`Contended`](crate::ErrorKind::Contended), or the store's error after an outage.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the run may be recorded as started, and then shows as abandoned.
    pub async fn start(&self) -> Result<Start<G>> {
        // Boxed, so that the future of the work around it stays small.
        Box::pin(async { self.starter(self.lock.wait_limit()).await?.start().await }).await
    }

    /// Like [`start`](Job::start), but returns `None` without waiting if the lock is held or a
    /// [retry delay](Job::retry_delay) has not passed. It records no missed run.
    ///
    /// # Errors
    ///
    /// As [`start`](Job::start) and [`Lock::try_acquire`].
    ///
    /// # Cancel safety
    ///
    /// As [`start`](Job::start).
    pub async fn try_start(&self) -> Result<Option<Start<G>>> {
        Box::pin(async { self.starter(Some(Duration::ZERO)).await?.try_start().await }).await
    }

    pub(super) fn run_log(&self) -> Result<RunLog> {
        let owner = self.lock.owner();
        let log = RunLog { engine: owner.engine().clone(), name: self.lock.name()?.clone() };
        // A loop must outlast the outage of a store that has not connected yet. Each call of the log checks it then.
        if log.engine.store.is_connected() {
            owner.require(&Guarantees::NONE.run_records(true))?;
        }
        Ok(log)
    }

    /// Returns `None` for a job for one ID.
    pub(super) fn declaration(&self) -> Option<Declaration> {
        match self.plan.clone() {
            Plan::Schedule(schedule) => Some(Declaration { schedule, has_planned_times: true, grace: self.grace }),
            Plan::Period(schedule) => Some(Declaration { schedule, has_planned_times: false, grace: None }),
            Plan::Id(_) => None,
        }
    }

    /// A start that uses the job's stored zone reads it first, and waits up to `wait` for the store.
    async fn starter(&self, wait: Option<Duration>) -> Result<Starter<'_, G>> {
        let log = self.run_log()?;
        let now = log.engine.clock.wall_time();
        let id = self.run_id(&log, now, wait).await?;
        let scheduled = if matches!(self.plan, Plan::Schedule(_)) { id.interval() } else { None };
        let retries = self.retries(scheduled);
        let ends_at = if self.trigger.is_manual() { None } else { scheduled.map(|interval| interval.end) };
        let mut declaration = self.declaration();
        if let (Some(declaration), RunId::Planned(schedule, _)) = (&mut declaration, &id) {
            // It may have been given the stored zone.
            declaration.schedule = schedule.clone();
        }
        let rules = Rules {
            id,
            declaration,
            trigger: self.trigger,
            retries,
            started_at: self.started_at.unwrap_or(now),
            ends_at,
            unconfirmed: Vec::new(),
            delayed_after: None,
        };
        Ok(Starter::new(&self.lock, &self.also, log, rules, self.recording.as_ref()))
    }

    async fn run_id(&self, log: &RunLog, now: SystemTime, wait: Option<Duration>) -> Result<RunId> {
        let schedule = match &self.plan {
            Plan::Schedule(schedule) | Plan::Period(schedule) => schedule,
            Plan::Id(_) if self.at.is_some() => {
                return Err(Error::invalid_config("a job for one ID has no planned times; use on_schedule"));
            }
            Plan::Id(id) => return RunId::given(id),
        };
        if self.at.is_none() {
            schedule.refuse_ambiguity()?;
        }
        let started_at = self.started_at.unwrap_or(now);
        let is_per_period = matches!(self.plan, Plan::Period(_));
        let takes_job_zone = is_per_period && !schedule.has_zone();
        if self.at.is_none() && !takes_job_zone {
            // Only a start on a schedule may be a little early.
            let interval = if is_per_period {
                schedule.interval_at(started_at)?
            } else {
                schedule.interval_of_start(started_at)?
            };
            return Ok(RunId::Planned(schedule.clone(), interval));
        }

        // This host, or an operator's, may be in another time zone than the job.
        let contents = read_patiently(log, wait).await?;
        let definition = contents.definitions.get(schedule.text());
        let schedule = match definition {
            Some(definition) => schedule.clone().with_default_zone(&definition.zone),
            None if takes_job_zone => in_zone_of_name(schedule.clone(), &contents)?,
            None => {
                // A stored schedule can be run by hand under any spelling.
                schedule.refuse_ambiguity()?;
                schedule.clone()
            }
        };
        let mut interval = match self.at {
            Some(NamedTime::Instant(time)) => named_interval(&schedule, time, now)?,
            Some(NamedTime::Wall(time)) => named_interval(&schedule, schedule.instant_of(time)?, now)?,
            None => schedule.interval_at(started_at)?,
        };
        if takes_job_zone {
            // The ID may be an idempotency key, so it must not depend on whether the host has the job's zone.
            interval = interval.named_without_zone()?;
        }
        if self.at.is_some() && definition.is_none() {
            warnings::warn_of_unknown_schedule(&log.name, &schedule);
        }
        Ok(RunId::Planned(schedule, interval))
    }

    /// The limits on attempts. `scheduled` is the period of a start on a schedule.
    pub(super) fn retries(&self, scheduled: Option<&Interval>) -> Retries {
        let default = if !self.retries {
            Retries { attempts: 1, delay: Duration::ZERO }
        } else if let Some(interval) = scheduled {
            Retries { attempts: DEFAULT_ATTEMPTS, delay: DEFAULT_RETRY_DELAY.min(interval.length() / 10) }
        } else {
            Retries { attempts: u32::MAX, delay: Duration::ZERO }
        };
        Retries {
            attempts: self.max_attempts.unwrap_or(default.attempts),
            delay: self.retry_delay.unwrap_or(default.delay),
        }
    }
}

async fn read_patiently(log: &RunLog, wait: Option<Duration>) -> Result<Contents> {
    // A store that has not connected yet was unavailable before, so it may still be learning its users.
    let is_deferred = !log.engine.store.is_connected();
    let mut retry = Retry::new(wait).outage_limit(<Locks>::DEFAULT_TTL).had_access(is_deferred);
    loop {
        log.engine.lifecycle.refuse_from(Phase::Closed)?;
        match log.read_contents().await {
            Ok(contents) => return Ok(contents),
            Err(error) => retry.back_off(error).await?,
        }
    }
}

/// Gives a period that is new to a name the zone of the name's other schedules, if it has any.
fn in_zone_of_name(schedule: Schedule, contents: &Contents) -> Result<Schedule> {
    let latest = contents.definitions.iter().max_by_key(|definition| (definition.is_active(), definition.changed_ms));
    if let Some(definition) = latest {
        return Ok(schedule.with_default_zone(&definition.zone));
    }
    // Version 0.1.0 stored no zone, and its default was UTC.
    if contents.runs.iter().any(|run| !run.has_given_id()) { schedule.in_time_zone("UTC") } else { Ok(schedule) }
}

/// The period that begins at `time`, which must be a planned time that has come.
fn named_interval(schedule: &Schedule, time: SystemTime, now: SystemTime) -> Result<Interval> {
    let interval = schedule.interval_at(time)?;
    if interval.start != time {
        let next = schedule.interval_at(interval.end)?;
        let text = format!("'{schedule}' plans no run at that time; the nearest are {} and {}", interval.id, next.id);
        return Err(Error::invalid_config(text));
    }
    let latest = schedule.interval_of_start(now)?;
    if time > latest.start {
        let text = format!("the run for {} is not due yet; the latest planned time is {}", interval.id, latest.id);
        return Err(Error::invalid_config(text));
    }
    Ok(interval)
}

impl<G: Guard> Clone for Job<G> {
    fn clone(&self) -> Self {
        Job {
            lock: self.lock.clone(),
            also: self.also.clone(),
            plan: self.plan.clone(),
            passed: self.passed.clone(),
            recording: self.recording.clone(),
            ..*self
        }
    }
}
