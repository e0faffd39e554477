//! [`Starter`]: waits for a job's locks and records its run, or records that the run was missed.
//!
//! A start makes attempts, each of which reads the records, waits for the locks, and writes its record:
//!
//! | an attempt ends with | then |
//! |---|---|
//! | a confirmed record | the caller gets the run |
//! | a record or a pause that leaves nothing to do | the start is skipped |
//! | a failed run whose retry delay has not passed | the next attempt follows that delay |
//! | an error | a start on a schedule tries again until its time is over, and records a miss; any other fails |
//!
//! Work begins only after its record is confirmed, and that write requires both the lock and unchanged records. So
//! every read before it is only a shortcut, and the [`Rules`] are applied again to the text that the write replaces.
//! No lock is kept between two attempts. The writes are in `recording`, `missed` and `not_started`.
//!
//! If the lease ends before that write is confirmed, the record may exist although no work began. A start on a schedule
//! remembers the records that it tried to write, and replaces such a record instead of taking it for another host's.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::rules::{Rules, Trigger, Verdict};
use super::run::{Run, Start};
use super::warnings;
use crate::client::engine::Phase;
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::log::RunLog;
use crate::client::jobs::records::record::RunRecord;
use crate::client::locks::{AllOf, Guard, Lock, MultiGuard};
use crate::support::retry::{Retry, final_error, is_denial};
use crate::support::runtime;
use crate::types::{Error, ErrorKind, Moment, Result};

/// The delay before the records are read again after an attempt that decided nothing.
pub(in crate::client::jobs) const ERROR_DELAY: Duration = Duration::from_millis(250);
/// How long a host that has just acquired the lock may need to record its run.
pub(in crate::client::jobs) const RECORD_TIME: Duration = Duration::from_secs(2);

/// One start of a job.
pub(in crate::client::jobs) struct Starter<'a, G: Guard> {
    lock: &'a Lock<G>,
    also: &'a [Lock<G>],
    pub(in crate::client::jobs) log: RunLog,
    pub(in crate::client::jobs) rules: Rules,
    /// The end of the lock's wait limit.
    wait_until: Option<Moment>,
    /// The attempt that this start's record replaces.
    pub(in crate::client::jobs) replaced: Option<RunRecord>,
    /// Tells the command whether dropping this start could leave a record.
    pub(in crate::client::jobs) recording: Option<&'a watch::Sender<bool>>,
}

/// The result of one try to start the period.
#[allow(clippy::large_enum_variant, reason = "it is matched at once")]
pub(in crate::client::jobs) enum Attempt<G: Guard> {
    Started(Run<G>),
    /// The period needs no run from this start.
    Skipped(RunRecord),
    /// This failed attempt may be retried after a delay.
    Delayed {
        failed: RunRecord,
        delay: Duration,
    },
    /// The next planned time has come.
    PeriodOver,
}

impl<'a, G: Guard> Starter<'a, G> {
    pub(in crate::client::jobs) fn new(
        lock: &'a Lock<G>,
        also: &'a [Lock<G>],
        log: RunLog,
        rules: Rules,
        recording: Option<&'a watch::Sender<bool>>,
    ) -> Starter<'a, G> {
        let wait_until = lock.wait_limit().map(|limit| log.engine.clock.now().after(limit));
        Starter { lock, also, log, rules, wait_until, replaced: None, recording }
    }

    pub(in crate::client::jobs) async fn start(mut self) -> Result<Start<G>> {
        let mut retry = Retry::new(self.lock.wait_limit()).had_access(true);
        loop {
            let began = Instant::now();
            let error = match self.attempt().await {
                Ok(Attempt::Started(run)) => return Ok(Start::Started(run)),
                Ok(Attempt::Skipped(run)) => return Ok(Start::Skipped(run)),
                Ok(Attempt::Delayed { failed, delay }) => {
                    if self.time_to_next_run().is_some_and(|left| left <= delay) {
                        return Ok(Start::Skipped(failed));
                    }
                    self.sleep(delay).await;
                    self.rules.delayed_after = Some(failed.attempt);
                    // The delay does not count towards the wait limit.
                    if let Some(until) = &mut self.wait_until {
                        *until = until.after(delay);
                    }
                    let limit = self.wait_until.map(|until| self.log.engine.clock.until(until));
                    retry = Retry::new(limit).had_access(true);
                    continue;
                }
                Ok(Attempt::PeriodOver) => Error::contended("the next planned time has come".to_owned(), None),
                Err(error) => error,
            };
            let may_pass = error.is_retryable() || error.kind() == ErrorKind::Lost || is_denial(&error);
            if !self.is_scheduled() || !may_pass {
                return Err(final_error(error));
            }
            let mut delay = ERROR_DELAY;
            let has_store_failed = !matches!(error.kind(), ErrorKind::Contended | ErrorKind::Lost);
            if has_store_failed {
                let next = retry.next_delay_after(began, &error);
                // Refusals are retried beyond the next planned time, or those of a short schedule would never add up.
                if is_denial(&error) || retry.is_denied() {
                    self.sleep(next?).await;
                    continue;
                }
                let Ok(next) = next else { return self.give_up(error).await };
                delay = next;
            }
            self.sleep(delay.min(self.time_left().unwrap_or_default())).await;
            // Checked after the delay, so that no attempt begins without any time left.
            if self.time_left() == Some(Duration::ZERO) {
                return self.give_up(error).await;
            }
        }
    }

    pub(in crate::client::jobs) async fn try_start(mut self) -> Result<Option<Start<G>>> {
        if let Some(run) = self.find_skip().await? {
            return Ok(Some(Start::Skipped(run)));
        }
        self.log.engine.lifecycle.refuse_from(self.final_phase())?;
        let guards = if self.also.is_empty() {
            self.lock.try_acquire().await?.map(|guard| vec![guard])
        } else {
            self.all().try_acquire().await?.map(MultiGuard::into_guards)
        };
        let Some(guards) = guards else { return Ok(None) };
        match self.record(guards).await? {
            Attempt::Started(run) => Ok(Some(Start::Started(run))),
            Attempt::Skipped(run) => Ok(Some(Start::Skipped(run))),
            Attempt::Delayed { .. } | Attempt::PeriodOver => Ok(None),
        }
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
            // It also waits for a first connection, which a server that is starting may refuse.
            Err(error) if is_denial(&error) && !self.log.engine.store.is_connected() => {}
            Err(error) => return Err(error),
        }
        let lifecycle = &self.log.engine.lifecycle;
        // A shutdown comes first, so that no run starts after it. With the locks, `record` checks the records anyway.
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
        if self.also.is_empty() {
            let guard = limited(self.lock.clone()).acquire().await?;
            return Ok(vec![guard]);
        }
        let guards = self.all().each(limited).acquire().await?;
        Ok(guards.into_guards())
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

    /// Polls the records until they show that this start is not needed.
    async fn wait_for_skip(&self) -> Result<RunRecord> {
        let began = self.log.engine.clock.now();
        loop {
            self.log.sleep_before_poll(began).await;
            match self.poll(began).await {
                Ok(Some(run)) => return Ok(run),
                Ok(None) => {}
                // The acquisition reports an outage or a refusal.
                Err(error) if error.is_retryable() || is_denial(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Like [`find_skip`](Starter::find_skip), for a start that `began` to wait then.
    async fn poll(&self, began: Moment) -> Result<Option<RunRecord>> {
        let contents = self.log.read_with_id(self.rules.id.given_text()).await?;
        let skip = self.skip_for(&contents).await?;
        // Cron starts all hosts together, so a short wait is ordinary and must cost no write.
        if skip.is_none() && self.log.engine.clock.now().since(began) >= RECORD_TIME {
            self.report_waiting(&contents).await;
        }
        Ok(skip)
    }

    /// Reads the records, and returns the one to report if this start need not wait for the lock.
    async fn find_skip(&self) -> Result<Option<RunRecord>> {
        let contents = self.log.read_with_id(self.rules.id.given_text()).await?;
        self.skip_for(&contents).await
    }

    async fn skip_for(&self, contents: &Contents) -> Result<Option<RunRecord>> {
        let now = self.log.engine.clock.wall_time();
        if self.is_scheduled() || self.rules.trigger.is_manual() {
            warnings::warn_of_other_zone(&self.log.name, &self.rules.id, &contents.runs);
        }
        if self.rules.id.interval().is_some() {
            warnings::warn_of_future_run(&self.log.name, &contents.runs, now);
        }
        match self.rules.verdict(contents, now) {
            Verdict::Done(run) => {
                if self.is_scheduled() && self.rules.trigger == Trigger::Regular {
                    warnings::warn_of_unplanned_start(&self.log.name, &self.rules.id, self.rules.started_at, &run);
                }
                Ok(Some(run))
            }
            Verdict::Barred(bar) => self.skip(bar, &contents.definitions).await.map(Some),
            Verdict::Due | Verdict::Delayed { .. } => Ok(None),
        }
    }

    /// True if this start waits through outages, and gives up at the next planned time.
    pub(in crate::client::jobs) fn is_scheduled(&self) -> bool {
        self.rules.ends_at.is_some()
    }

    pub(in crate::client::jobs) fn time_to_next_run(&self) -> Option<Duration> {
        let next_run = self.rules.ends_at?;
        let now = self.log.engine.clock.wall_time();
        Some(next_run.duration_since(now).unwrap_or_default())
    }

    /// The time until the wait limit or the next planned time, whichever comes first.
    fn time_left(&self) -> Option<Duration> {
        let to_limit = self.wait_until.map(|until| self.log.engine.clock.until(until));
        match (to_limit, self.time_to_next_run()) {
            (Some(to_limit), Some(to_next_run)) => Some(to_limit.min(to_next_run)),
            (to_limit, to_next_run) => to_limit.or(to_next_run),
        }
    }

    /// The phase of the handle that ends this start. A shutdown ends schedules at once, but running work may still
    /// start a job for a period or an ID.
    pub(in crate::client::jobs) fn final_phase(&self) -> Phase {
        if self.is_scheduled() { Phase::Draining } else { Phase::Closed }
    }

    /// Sleeps, but not past the [final phase](Starter::final_phase), which the next attempt reports.
    pub(in crate::client::jobs) async fn sleep(&self, time: Duration) {
        let engine = &self.log.engine;
        let sleep = pin!(engine.clock.sleep_until(engine.clock.now().after(time)));
        let ended = pin!(engine.lifecycle.reached(self.final_phase()));
        runtime::on_any_runtime(futures_util::future::select(sleep, ended)).await;
    }
}
