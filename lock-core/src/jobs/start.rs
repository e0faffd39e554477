//! [`Starter`]: waits for a job's locks and records its run, or records that the run was missed.

use std::pin::pin;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::identity::{self, RunId};
use super::log::RunLog;
use super::record::{self, RunOutcome, RunRecord};
use super::run::{Run, Start};
use crate::engine::Phase;
use crate::input::likely_mistake::MISTAKE_TARGET;
use crate::internal::{Denials, final_error, is_denial, report_retry};
use crate::locks::{AllOf, Guard, Lock, MultiGuard};
use crate::runtime;
use crate::types::{Effect, Error, ErrorKind, FencingToken, Holder, Moment, Result};

/// The bounds of the interval at which a waiting host checks whether another has started the period.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The pause after an error of the store.
const ERROR_DELAY: Duration = Duration::from_millis(250);
/// The pause after a refusal of access. It is longer, because servers log and count each one.
const DENIAL_DELAY: Duration = Duration::from_secs(1);
/// How long a host that has just acquired the lock may need to record its run.
const RECORD_TIME: Duration = Duration::from_secs(2);

/// The limits on further attempts in one period.
#[derive(Clone, Copy)]
pub(super) struct Retries {
    pub(super) attempts: u32,
    pub(super) delay: Duration,
}

/// One start of a job.
pub(super) struct Starter<'a, G: Guard> {
    lock: &'a Lock<G>,
    also: &'a [Lock<G>],
    log: RunLog,
    id: RunId,
    retries: Retries,
    /// The next planned time, for a job on a schedule.
    ends_at: Option<SystemTime>,
    /// The end of the lock's wait limit.
    wait_until: Option<Moment>,
    /// Holders under which this start tried to write its record. Such a record may exist, but its work never began.
    unconfirmed: Vec<Holder>,
    /// The failed attempt that this start's record replaces.
    replaced: Option<RunRecord>,
    /// The attempt whose retry delay this start has waited out.
    paused_after: Option<u32>,
}

/// What the records say about a period.
enum Verdict {
    Due,
    /// This attempt may be retried after a delay.
    Pause(RunRecord, Duration),
    /// This run makes another attempt unnecessary.
    Done(RunRecord),
}

/// The result of one acquisition: a run, or the reason why there is none.
type Attempt<G> = std::result::Result<Run<G>, Verdict>;

impl<'a, G: Guard> Starter<'a, G> {
    pub(super) fn new(
        lock: &'a Lock<G>,
        also: &'a [Lock<G>],
        log: RunLog,
        id: RunId,
        retries: Retries,
        ends_at: Option<SystemTime>,
    ) -> Starter<'a, G> {
        let wait_until = lock.wait_limit().map(|limit| log.engine.clock.now().after(limit));
        let (unconfirmed, replaced, paused_after) = (Vec::new(), None, None);
        Starter { lock, also, log, id, retries, ends_at, wait_until, unconfirmed, replaced, paused_after }
    }

    pub(super) async fn start(mut self) -> Result<Start<G>> {
        let mut denials = Denials::default();
        loop {
            let began = Instant::now();
            let error = match self.attempt().await {
                Ok(Ok(run)) => return Ok(Start::Started(run)),
                Ok(Err(Verdict::Done(run))) => return Ok(Start::Skipped(run)),
                Ok(Err(Verdict::Pause(run, delay))) => {
                    if self.time_to_next_run().is_some_and(|left| left <= delay) {
                        return Ok(Start::Skipped(run));
                    }
                    self.sleep(delay).await;
                    self.paused_after = Some(run.attempt);
                    self.wait_until = self.wait_until.map(|until| until.after(delay));
                    continue;
                }
                Ok(Err(Verdict::Due)) => Error::contended("the next planned time has come".to_owned(), None),
                Err(error) => error,
            };
            if self.ends_at.is_none() || !(error.is_retryable() || error.kind() == ErrorKind::Lost || is_denial(&error))
            {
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
        }
    }

    pub(super) async fn try_start(mut self) -> Result<Option<Start<G>>> {
        if let Some(run) = self.find_done().await? {
            return Ok(Some(Start::Skipped(run)));
        }
        self.log.engine.lifecycle.refuse_from(self.final_phase())?;
        let guards = match self.also {
            [] => self.lock.try_acquire().await?.map(|guard| vec![guard]),
            _ => self.all().try_acquire().await?.map(MultiGuard::into_guards),
        };
        let Some(guards) = guards else { return Ok(None) };
        Ok(match self.record(guards).await? {
            Ok(run) => Some(Start::Started(run)),
            Err(Verdict::Done(run)) => Some(Start::Skipped(run)),
            Err(_) => None,
        })
    }

    /// Waits for the locks and records a run, unless another host starts the period first.
    async fn attempt(&mut self) -> Result<Attempt<G>> {
        match self.find_done().await {
            Ok(Some(run)) => return Ok(Err(Verdict::Done(run))),
            Ok(None) => {}
            // A scheduled start retries a refusal with this call alone, so that no timeout of another hides it.
            Err(error) if self.ends_at.is_some() && is_denial(&error) => return Err(error),
            // The acquisition reports an outage.
            Err(error) if error.is_retryable() => {}
            Err(error) => return Err(error),
        }
        let guards = {
            let watch = async {
                let clock = &self.log.engine.clock;
                let began = clock.now();
                loop {
                    let interval = (clock.now().since(began) / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
                    runtime::on_any_runtime(clock.sleep_until(clock.now().after(interval))).await;
                    if let Some(done) = self.poll_done().await.transpose() {
                        return done;
                    }
                }
            };
            let lifecycle = &self.log.engine.lifecycle;
            tokio::select! {
                biased;
                () = lifecycle.reached(self.final_phase()) => return Err(lifecycle.refusal()),
                guards = self.acquire() => guards?,
                run = watch => return Ok(Err(Verdict::Done(run?))),
            }
        };
        self.record(guards).await
    }

    async fn acquire(&self) -> Result<Vec<G>> {
        // The lock's own limit reads better in an error than what is left of it after a millisecond.
        let is_first = self.ends_at.is_none() && self.paused_after.is_none();
        let limit = if is_first { self.lock.wait_limit() } else { self.time_left() };
        let limited = |lock: Lock<G>| limit.into_iter().fold(lock, Lock::wait);
        match self.also {
            [] => Ok(vec![limited(self.lock.clone()).acquire().await?]),
            _ => Ok(self.all().each(limited).acquire().await?.into_guards()),
        }
    }

    fn all(&self) -> AllOf<G> {
        let mut locks: Vec<_> = [self.lock].into_iter().chain(self.also).cloned().collect();
        locks[1..].iter_mut().for_each(Lock::ignore_default_wait);
        AllOf::new(locks)
    }

    /// Records a run under these guards, or releases them. The verdict is `Due` if the next planned time has come.
    async fn record(&mut self, mut guards: Vec<G>) -> Result<Attempt<G>> {
        guards.sort_by_key(|guard| *guard.lease().validity().name() != self.log.name);
        let guards = MultiGuard::join(guards);
        let (first, log) = (&guards.guards()[0], self.log.clone());
        let (lease, began) = (first.lease().validity(), log.engine.clock.now());
        let mut record = self.new_record(lease.holder(), RunOutcome::Running);
        record.token = first.token_if_any().map(FencingToken::number);
        self.unconfirmed.push(record.holder);
        let change = |runs: &mut Vec<RunRecord>| {
            if runs.iter().any(|run| run.is(&record)) {
                return None;
            }
            match self.verdict(runs) {
                Verdict::Due if self.time_to_next_run() != Some(Duration::ZERO) => {}
                verdict => return Some(verdict),
            }
            self.remove_earlier_records(runs);
            record.attempt = self.replaced.as_ref().map_or(1, |run| run.attempt.saturating_add(1));
            runs.push(record.clone());
            None
        };
        let refused = match log.update(Some(lease), lease.ttl(), change).await {
            Ok(None) => {
                let run = Run { guards, log, record, replaced: self.replaced.clone(), began };
                let Err(lost) = run.check() else { return Ok(Ok(run)) };
                let _ = run.cancel().await;
                return Err(lost.into());
            }
            Ok(Some(verdict)) => Ok(Err(verdict)),
            Err(error) => Err(error),
        };
        guards.waive_hold();
        let _ = guards.release().await;
        refused
    }

    /// Makes room for a new record of the period, and remembers the attempt that it retries.
    fn remove_earlier_records(&mut self, runs: &mut Vec<RunRecord>) {
        let earlier: Vec<_> = runs.extract_if(.., |run| self.id.matches(run)).collect();
        if !earlier.iter().any(|run| self.unconfirmed.contains(&run.holder)) {
            self.replaced =
                earlier.into_iter().filter(|run| run.outcome != RunOutcome::Missed).max_by_key(|run| run.attempt);
        }
        if let RunId::Planned(schedule, _) = &self.id {
            identity::adopt(schedule, runs);
        }
    }

    /// Ends a start whose time is over: with another host's run, or by recording that there was none.
    async fn give_up(mut self, cause: Error) -> Result<Start<G>> {
        let holder = cause.held_by().and_then(|by| by.holder);
        let until = self.log.engine.clock.now().after(RECORD_TIME.min(self.time_to_next_run().unwrap_or_default()));
        // A holder without a record may be a host that started at the same moment.
        while cause.kind() == ErrorKind::Contended
            && self.log.engine.clock.now() < until
            && !self.log.engine.lifecycle.has_reached(self.final_phase())
        {
            let Ok(runs) = self.log.read().await else { break };
            if self.latest(&runs).is_some() || runs.iter().any(|run| Some(run.holder) == holder) {
                break;
            }
            self.sleep(ERROR_DELAY).await;
        }
        let why = match cause.held_by() {
            Some(by) => format!("the lock {}", by.obstacle()),
            None => cause.to_string(),
        };
        let mut missed = self.new_record(Holder::fresh(), RunOutcome::Missed);
        // An error of the store is not recorded, because its text may contain secrets.
        missed.reason = match cause.kind() {
            ErrorKind::Contended => record::shorten(&why),
            _ => "the store was unavailable".to_owned(),
        };
        let log = self.log.clone();
        let change = |runs: &mut Vec<RunRecord>| {
            if let Some(run) = self.latest(runs) {
                return Some(run.clone());
            }
            if runs.iter().any(|run| self.id.matches(run) && run.outcome == RunOutcome::Missed) {
                return None;
            }
            self.remove_earlier_records(runs);
            runs.push(self.replaced.clone().unwrap_or_else(|| missed.clone()));
            None
        };
        let timeout = if cause.kind() == ErrorKind::Contended { RECORD_TIME } else { Duration::ZERO };
        let (name, period) = (&log.name, missed.period.as_str());
        match log.update(None, timeout, change).await {
            Ok(Some(run)) => Ok(Start::Skipped(run)),
            Ok(None) => {
                let text = format!("\"{name}\" missed its run for {period}: {why}");
                Err(match cause.kind() {
                    ErrorKind::Contended => Error::contended(text, cause.held_by().cloned()),
                    _ => Error::refused(ErrorKind::Unavailable, text),
                })
            }
            Err(error) => {
                let text = format!("\"{name}\" may have missed its run for {period}: {error}");
                Err(Error::new(error.kind(), Effect::Unknown, text).with_source(error))
            }
        }
    }

    fn new_record(&self, holder: Holder, outcome: RunOutcome) -> RunRecord {
        let engine = &self.log.engine;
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
        };
        self.id.describe(&mut record);
        record
    }

    /// Like [`find_done`](Starter::find_done), but leaves an outage or a refusal for the acquisition to report.
    async fn poll_done(&self) -> Result<Option<RunRecord>> {
        match self.find_done().await {
            Err(error) if error.is_retryable() || is_denial(&error) => Ok(None),
            done => done,
        }
    }

    async fn find_done(&self) -> Result<Option<RunRecord>> {
        let runs = self.log.read().await?;
        self.warn_of_other_zone(&runs);
        Ok(self.latest(&runs).filter(|run| self.is_final(run)).cloned())
    }

    fn warn_of_other_zone(&self, runs: &[RunRecord]) {
        let (RunId::Planned(schedule, _), Some(_)) = (&self.id, self.ends_at) else { return };
        let Some(run) = self.id.find_other_zone(runs) else { return };
        let [ours, theirs] =
            [schedule.time_zone(), run.time_zone.clone()].map(|zone| zone.unwrap_or("(unnamed)".into()));
        tracing::warn!(
            target: MISTAKE_TARGET,
            may_not_exclude = true,
            "\"{}\" last ran on {} in the time zone {theirs}, but this host uses {ours}; set the same time zone on every host",
            self.log.name,
            run.host
        );
    }

    /// The attempt that decides whether the period needs another. Version 0.1.0 may have recorded several.
    fn latest<'r>(&self, runs: &'r [RunRecord]) -> Option<&'r RunRecord> {
        let has_begun = |run: &&RunRecord| run.outcome != RunOutcome::Missed && !self.unconfirmed.contains(&run.holder);
        runs.iter().filter(has_begun).filter(|run| self.id.matches(run)).max_by_key(|run| self.is_final(run))
    }

    fn is_final(&self, run: &RunRecord) -> bool {
        run.outcome == RunOutcome::Succeeded || run.attempt >= self.retries.attempts
    }

    /// The verdict for the holder of the lock, to whom a running attempt is an abandoned one.
    fn verdict(&self, runs: &[RunRecord]) -> Verdict {
        let Some(run) = self.latest(runs) else { return Verdict::Due };
        if self.is_final(run) {
            return Verdict::Done(run.clone());
        }
        // A wrong clock on the other host can change the pause only within these bounds.
        let ended = record::from_unix_millis(run.ended_ms());
        let elapsed = self.log.engine.clock.wall_time().duration_since(ended).unwrap_or_default();
        match self.retries.delay.saturating_sub(elapsed) {
            delay if delay.is_zero() || self.paused_after == Some(run.attempt) => Verdict::Due,
            delay => Verdict::Pause(run.clone(), delay),
        }
    }

    fn time_to_next_run(&self) -> Option<Duration> {
        self.ends_at.map(|end| end.duration_since(self.log.engine.clock.wall_time()).unwrap_or_default())
    }

    fn time_left(&self) -> Option<Duration> {
        let limit = self.wait_until.map(|until| self.log.engine.clock.until(until));
        limit.into_iter().chain(self.time_to_next_run()).min()
    }

    /// The phase of the handle that ends this start. A shutdown ends schedules at once, but running work may still
    /// start a job for a period or an ID.
    fn final_phase(&self) -> Phase {
        if self.ends_at.is_some() { Phase::Draining } else { Phase::Closed }
    }

    /// Sleeps, but not past the [final phase](Starter::final_phase), which the next attempt reports.
    async fn sleep(&self, time: Duration) {
        let engine = &self.log.engine;
        let sleep = pin!(engine.clock.sleep_until(engine.clock.now().after(time)));
        let ended = pin!(engine.lifecycle.reached(self.final_phase()));
        runtime::on_any_runtime(futures_util::future::select(sleep, ended)).await;
    }
}
