//! [`Starter`]: waits for a job's locks and records its run, or records that the run was missed.
//!
//! Work begins only after its record is confirmed, and that write requires both the lock and unchanged records. So
//! every read before it is only a shortcut, and the [`Rules`] are applied again to the text that the write replaces.

use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

use super::format::Contents;
use super::identity::{self, RunId};
use super::log::RunLog;
use super::record::{self, RunOutcome, RunRecord};
use super::rules::{Bar, Rules, Trigger, Verdict};
use super::run::{Run, Start};
use super::warnings;
use crate::engine::Phase;
use crate::input::likely_mistake::MISTAKE_TARGET;
use crate::internal::{Denials, final_error, is_denial, report_retry};
use crate::locks::{AllOf, Guard, Lock, MultiGuard};
use crate::runtime;
use crate::types::{Effect, Error, ErrorKind, FencingToken, Holder, Moment, Result};

/// The bounds of the interval at which a waiting host checks whether another has started the period.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The delay after an error of the store.
const ERROR_DELAY: Duration = Duration::from_millis(250);
/// The delay after a refusal of access. It is longer, because servers log and count each one.
const DENIAL_DELAY: Duration = Duration::from_secs(1);
/// How long a host that has just acquired the lock may need to record its run.
const RECORD_TIME: Duration = Duration::from_secs(2);

/// One start of a job.
pub(super) struct Starter<'a, G: Guard> {
    lock: &'a Lock<G>,
    also: &'a [Lock<G>],
    log: RunLog,
    rules: Rules,
    /// The end of the lock's wait limit.
    wait_until: Option<Moment>,
    /// The attempt that this start's record replaces.
    replaced: Option<RunRecord>,
}

/// The result of one try to start the period.
#[allow(clippy::large_enum_variant, reason = "it is matched at once")]
enum Attempt<G: Guard> {
    Started(Run<G>),
    /// The period needs no run from this start.
    Skipped(RunRecord),
    /// This failed attempt may be retried after a delay.
    Delayed(RunRecord, Duration),
    /// The next planned time has come.
    PeriodOver,
}

impl<'a, G: Guard> Starter<'a, G> {
    pub(super) fn new(lock: &'a Lock<G>, also: &'a [Lock<G>], log: RunLog, rules: Rules) -> Starter<'a, G> {
        let wait_until = lock.wait_limit().map(|limit| log.engine.clock.now().after(limit));
        Starter { lock, also, log, rules, wait_until, replaced: None }
    }

    pub(super) async fn start(mut self) -> Result<Start<G>> {
        let mut denials = Denials::default();
        let mut failing_since = None;
        loop {
            let began = Instant::now();
            let error = match self.attempt().await {
                Ok(Attempt::Started(run)) => return Ok(Start::Started(run)),
                Ok(Attempt::Skipped(run)) => return Ok(Start::Skipped(run)),
                Ok(Attempt::Delayed(run, delay)) => {
                    if self.time_to_next_run().is_some_and(|left| left <= delay) {
                        return Ok(Start::Skipped(run));
                    }
                    self.sleep(delay).await;
                    failing_since = None;
                    self.rules.delayed_after = Some(run.attempt);
                    self.wait_until = self.wait_until.map(|until| until.after(delay));
                    continue;
                }
                Ok(Attempt::PeriodOver) => Error::contended("the next planned time has come".to_owned(), None),
                Err(error) => error,
            };
            let may_pass = error.is_retryable() || error.kind() == ErrorKind::Lost || is_denial(&error);
            if !self.is_scheduled() || !may_pass {
                return Err(final_error(error));
            }
            denials.note_after(began, &error)?;
            // Refusals are retried beyond the next planned time, or those of a short schedule would never add up.
            if denials.is_ongoing() && error.kind() != ErrorKind::Contended {
                if self.wait_until.is_some_and(|until| self.log.engine.clock.now() >= until) {
                    return Err(final_error(error));
                }
                report_retry(&error, denials.lasted(), self.lock.wait_limit());
                self.sleep(DENIAL_DELAY).await;
                continue;
            }
            self.sleep(self.time_left().unwrap_or_default().min(ERROR_DELAY)).await;
            if self.time_left() == Some(Duration::ZERO) {
                return self.give_up(error).await;
            }
            // The acquisition reports only its own failures, and the next planned time may be a day away.
            if error.kind() != ErrorKind::Contended {
                let lasted = failing_since.get_or_insert(began).elapsed();
                report_retry(&error, lasted, self.lock.wait_limit());
            }
        }
    }

    pub(super) async fn try_start(mut self) -> Result<Option<Start<G>>> {
        if let Some(run) = self.find_skip().await? {
            return Ok(Some(Start::Skipped(run)));
        }
        self.log.engine.lifecycle.refuse_from(self.final_phase())?;
        let guards = match self.also {
            [] => self.lock.try_acquire().await?.map(|guard| vec![guard]),
            _ => self.all().try_acquire().await?.map(MultiGuard::into_guards),
        };
        let Some(guards) = guards else { return Ok(None) };
        Ok(match self.record(guards).await? {
            Attempt::Started(run) => Some(Start::Started(run)),
            Attempt::Skipped(run) => Some(Start::Skipped(run)),
            Attempt::Delayed(..) | Attempt::PeriodOver => None,
        })
    }

    /// Waits for the locks and records a run, unless another host starts the period first.
    async fn attempt(&mut self) -> Result<Attempt<G>> {
        match self.find_skip().await {
            Ok(Some(run)) => return Ok(Attempt::Skipped(run)),
            Ok(None) => {}
            // A scheduled start retries a refusal with this call alone, so that no timeout of another hides it.
            Err(error) if self.is_scheduled() && is_denial(&error) => return Err(error),
            // The acquisition reports an outage.
            Err(error) if error.is_retryable() => {}
            Err(error) => return Err(error),
        }
        let lifecycle = &self.log.engine.lifecycle;
        let guards = tokio::select! {
            biased;
            () = lifecycle.reached(self.final_phase()) => return Err(lifecycle.refusal()),
            guards = self.acquire() => guards?,
            run = self.wait_for_skip() => return Ok(Attempt::Skipped(run?)),
        };
        self.record(guards).await
    }

    async fn acquire(&self) -> Result<Vec<G>> {
        // The lock's own limit reads better in an error than what is left of it after a millisecond.
        let is_first = !self.is_scheduled() && self.rules.delayed_after.is_none();
        let limit = if is_first { self.lock.wait_limit() } else { self.time_left() };
        let limited = |lock: Lock<G>| match limit {
            Some(limit) => lock.wait(limit),
            None => lock,
        };
        match self.also {
            [] => Ok(vec![limited(self.lock.clone()).acquire().await?]),
            _ => Ok(self.all().each(limited).acquire().await?.into_guards()),
        }
    }

    fn all(&self) -> AllOf<G> {
        let mut locks = vec![self.lock.clone()];
        for lock in self.also {
            let mut lock = lock.clone();
            lock.ignore_default_wait();
            locks.push(lock);
        }
        AllOf::new(locks)
    }

    /// Records a run under these guards, or releases them.
    async fn record(&mut self, mut guards: Vec<G>) -> Result<Attempt<G>> {
        guards.sort_by_key(|guard| *guard.lease().validity().name() != self.log.name);
        let guards = MultiGuard::join(guards);
        let first = &guards.guards()[0];
        let lease = first.lease().validity();
        let log = self.log.clone();
        let began = log.engine.clock.now();
        let mut record = self.new_record(lease.holder(), RunOutcome::Running);
        record.token = first.token_if_any().map(FencingToken::number);
        // Noted before the write, whose reply may be lost.
        self.rules.unconfirmed.push(record.holder);

        // Returns the verdict that kept the record out, if any.
        let change = |contents: &mut Contents| {
            if contents.runs.iter().any(|run| run.is(&record)) {
                return None;
            }
            let verdict = self.rules.verdict(contents, log.engine.clock.wall_time());
            if !matches!(verdict, Verdict::Due) || self.time_to_next_run() == Some(Duration::ZERO) {
                return Some(verdict);
            }
            self.remove_earlier_records(&mut contents.runs);
            record.attempt = self.replaced.as_ref().map_or(1, |run| run.attempt.saturating_add(1));
            record.repeats_success = self.replaced.as_ref().is_some_and(RunRecord::has_succeeded);
            record.planned |= self.replaced.as_ref().is_some_and(|run| run.planned);
            contents.runs.push(record.clone());
            None
        };
        let Some(refusal) = log.update_contents(Some(lease), lease.ttl(), change).await.transpose() else {
            let run = Run { guards, log, record, replaced: self.replaced.clone(), began };
            if let Err(lost) = run.check() {
                let _ = run.cancel().await;
                return Err(lost.into());
            }
            return Ok(Attempt::Started(run));
        };

        guards.waive_hold();
        let _ = guards.release().await;
        Ok(match refusal? {
            Verdict::Due => Attempt::PeriodOver,
            Verdict::Delayed(run, delay) => Attempt::Delayed(run, delay),
            Verdict::Done(run) => Attempt::Skipped(run),
            Verdict::Barred(bar) => Attempt::Skipped(self.skip(bar).await?),
        })
    }

    /// Makes room for a new record of the period, and remembers the attempt that it replaces.
    fn remove_earlier_records(&mut self, runs: &mut Vec<RunRecord>) {
        let earlier: Vec<_> = runs.extract_if(.., |run| self.rules.id.matches(run)).collect();
        if !earlier.iter().any(|run| self.rules.unconfirmed.contains(&run.holder)) {
            self.replaced =
                earlier.into_iter().filter(|run| run.outcome != RunOutcome::Missed).max_by_key(|run| run.attempt);
        }
        if let RunId::Planned(schedule, _) = &self.rules.id {
            identity::adopt(schedule, runs);
        }
    }

    /// Returns the record that tells the caller why this start runs nothing.
    async fn skip(&self, bar: Bar) -> Result<RunRecord> {
        match bar {
            Bar::Paused => Ok(self.skipped_record("the job was paused")),
            Bar::TooLate => Ok(self.skipped_record("it is too late to catch up")),
            // Boxed, because it is rare and would enlarge the future of every start.
            Bar::BeforeEdit => Box::pin(self.record_edit()).await,
            Bar::Forgotten => Err(Error::invalid_config(format!(
                "the records of \"{}\" do not reach back to {}, so it may have run; use --again or Job::again to run it anyway",
                self.log.name,
                self.rules.id.text()
            ))),
        }
    }

    /// Stores a skipped run as the first record of an edited schedule. Later catch-ups then know that the schedule
    /// existed, also when the old one's records have been cleared, and monitors expect its next run.
    async fn record_edit(&self) -> Result<RunRecord> {
        let skipped = self.skipped_record("planned before the schedule was changed");
        let change = |runs: &mut Vec<RunRecord>| {
            if let Some(run) = self.rules.latest(runs) {
                return run.clone();
            }
            runs.retain(|run| !self.rules.id.matches(run));
            runs.push(skipped.clone());
            skipped.clone()
        };
        let run = self.log.update(None, RECORD_TIME, change).await?;
        if run.is(&skipped) {
            tracing::warn!(
                target: MISTAKE_TARGET,
                may_not_exclude = true,
                "\"{}\" has records of another schedule, so the run for {} is not caught up; start it with --at if it is \
                 needed, and delete a replaced schedule with `leasehold clear --schedule`",
                self.log.name,
                run.period
            );
        }
        Ok(run)
    }

    /// Ends a start whose time is over: with another host's run, or by recording that there was none.
    async fn give_up(mut self, cause: Error) -> Result<Start<G>> {
        let is_contended = cause.kind() == ErrorKind::Contended;
        if is_contended {
            self.wait_for_record_of(cause.held_by().and_then(|by| by.holder)).await;
        }
        let why = match cause.held_by() {
            Some(by) => format!("the lock {}", by.obstacle()),
            None => cause.to_string(),
        };
        let mut missed = self.new_record(Holder::fresh(), RunOutcome::Missed);
        // An error of the store is not recorded, because its text may contain secrets.
        missed.reason = if is_contended { record::shorten(&why) } else { "the store was unavailable".to_owned() };
        let log = self.log.clone();

        // Returns the record that shows that the run was not missed after all.
        let change = |contents: &mut Contents| {
            if let Some(run) = self.rules.latest(&contents.runs) {
                return Some(run.clone());
            }
            if contents.runs.iter().any(|run| self.rules.id.matches(run) && run.outcome == RunOutcome::Missed) {
                return None;
            }
            self.remove_earlier_records(&mut contents.runs);
            if self.replaced.is_none() && self.rules.is_paused(contents, log.engine.clock.wall_time()) {
                return Some(self.skipped_record("the job was paused"));
            }
            contents.runs.push(self.replaced.clone().unwrap_or_else(|| missed.clone()));
            None
        };
        let timeout = if is_contended { RECORD_TIME } else { Duration::ZERO };
        let name = &log.name;
        let period = &missed.period;
        match log.update_contents(None, timeout, change).await {
            Ok(Some(run)) => Ok(Start::Skipped(run)),
            Ok(None) => {
                let text = format!("\"{name}\" missed its run for {period}: {why}");
                if is_contended {
                    return Err(Error::contended(text, cause.held_by().cloned()));
                }
                Err(Error::refused(ErrorKind::Unavailable, text))
            }
            Err(error) => {
                let text = format!("\"{name}\" may have missed its run for {period}: {error}");
                Err(Error::new(error.kind(), Effect::Unknown, text).with_source(error))
            }
        }
    }

    /// Waits briefly for the lock's holder to write a record, since it may be a host that started at the same moment.
    async fn wait_for_record_of(&self, holder: Option<Holder>) {
        let engine = &self.log.engine;
        let until = engine.clock.now().after(RECORD_TIME.min(self.time_to_next_run().unwrap_or_default()));
        while engine.clock.now() < until && !engine.lifecycle.has_reached(self.final_phase()) {
            let Ok(runs) = self.log.read().await else { return };
            if self.rules.latest(&runs).is_some() || runs.iter().any(|run| Some(run.holder) == holder) {
                return;
            }
            self.sleep(ERROR_DELAY).await;
        }
    }

    fn skipped_record(&self, reason: &str) -> RunRecord {
        RunRecord { reason: reason.to_owned(), ..self.new_record(Holder::fresh(), RunOutcome::Skipped) }
    }

    fn new_record(&self, holder: Holder, outcome: RunOutcome) -> RunRecord {
        let engine = &self.log.engine;
        // A cron expression always has planned times, so only a period needs to say so.
        let is_period = matches!(&self.rules.id, RunId::Planned(schedule, _) if schedule.is_period());
        let mut record = RunRecord {
            period: String::new(),
            attempt: 0,
            holder,
            token: None,
            host: engine.info.host.clone(),
            pid: engine.info.pid,
            outcome,
            reason: String::new(),
            started_ms: record::unix_millis(engine.clock.wall_time()),
            duration_ms: None,
            period_end_ms: None,
            period_start_ms: None,
            schedule: None,
            time_zone: None,
            utc_offset_s: None,
            planned: is_period && self.is_scheduled(),
            manual: self.rules.trigger.is_manual(),
            repeats_success: false,
        };
        self.rules.id.describe(&mut record);
        record
    }

    /// Polls the records until they show that this start is not needed.
    async fn wait_for_skip(&self) -> Result<RunRecord> {
        let clock = &self.log.engine.clock;
        let began = clock.now();
        loop {
            let interval = (clock.now().since(began) / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
            runtime::on_any_runtime(clock.sleep_until(clock.now().after(interval))).await;
            match self.find_skip().await {
                Ok(Some(run)) => return Ok(run),
                Ok(None) => {}
                // The acquisition reports an outage or a refusal.
                Err(error) if error.is_retryable() || is_denial(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the records, and returns the one to report if this start need not wait for the lock.
    async fn find_skip(&self) -> Result<Option<RunRecord>> {
        let contents = self.log.read_contents().await?;
        let now = self.log.engine.clock.wall_time();
        if self.is_scheduled() {
            warnings::warn_of_other_zone(&self.log.name, &self.rules.id, &contents.runs);
        }
        if self.rules.id.interval().is_some() {
            warnings::warn_of_future_run(&self.log.name, &contents.runs, now);
        }
        match self.rules.verdict(&contents, now) {
            Verdict::Done(run) => {
                if self.is_scheduled() && self.rules.trigger == Trigger::Regular {
                    warnings::warn_of_unplanned_start(&self.log.name, &self.rules.id, self.rules.started_at, &run);
                }
                Ok(Some(run))
            }
            Verdict::Barred(bar) => self.skip(bar).await.map(Some),
            Verdict::Due | Verdict::Delayed(..) => Ok(None),
        }
    }

    /// True if this start waits through outages, and gives up at the next planned time.
    fn is_scheduled(&self) -> bool {
        self.rules.ends_at.is_some()
    }

    fn time_to_next_run(&self) -> Option<Duration> {
        self.rules.ends_at.map(|end| end.duration_since(self.log.engine.clock.wall_time()).unwrap_or_default())
    }

    fn time_left(&self) -> Option<Duration> {
        let limit = self.wait_until.map(|until| self.log.engine.clock.until(until));
        limit.into_iter().chain(self.time_to_next_run()).min()
    }

    /// The phase of the handle that ends this start. A shutdown ends schedules at once, but running work may still
    /// start a job for a period or an ID.
    fn final_phase(&self) -> Phase {
        if self.is_scheduled() { Phase::Draining } else { Phase::Closed }
    }

    /// Sleeps, but not past the [final phase](Starter::final_phase), which the next attempt reports.
    async fn sleep(&self, time: Duration) {
        let engine = &self.log.engine;
        let sleep = pin!(engine.clock.sleep_until(engine.clock.now().after(time)));
        let ended = pin!(engine.lifecycle.reached(self.final_phase()));
        runtime::on_any_runtime(futures_util::future::select(sleep, ended)).await;
    }
}
