//! [`Job`]: starts a run unless its period has one.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;

use super::log::RunLog;
use super::period::Period;
use super::record::{self, RunOutcome, RunRecord};
use super::run::Run;
use crate::locks::scoped::unless_lost;
use crate::locks::{Guard, Lock, LockGuard};
use crate::runtime;
use crate::words::{Error, FencingToken, Guarantees, LossReason, Result};

/// How often a host that waits for the lock checks whether another has started the period.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Work that runs at most once per period, however many hosts start it. Created by [`Lock::once_per`] or
/// [`Lock::once_for`].
///
/// Before the work starts, the holder of the lock writes a [`RunRecord`] to the store. The record has no TTL,
/// so it lasts as long as the store keeps its data. The last [`RunRecord::KEPT`] periods are remembered.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
/// # let locks = lock_core::Locks::new(lock_core::MemoryStore::new());
/// let job = locks.lock("nightly-report").once_per(lock_core::Period::DAY);
/// match job.run(async |run| std::io::Result::Ok(format!("report for {}", run.period()))).await? {
///     Some(report) => println!("{report:?}"),
///     None => println!("another host has started today's report"),
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Job<G: Guard = LockGuard> {
    lock: Lock<G>,
    schedule: Schedule,
    retries: bool,
}

#[derive(Clone, Debug)]
enum Schedule {
    Calendar(Period),
    Id(String),
}

/// The result of starting a [`Job`].
#[derive(Debug)]
#[must_use = "dropping a run abandons it"]
#[allow(clippy::large_enum_variant, reason = "it is matched at once, and a box would complicate that")]
pub enum Start<G: Guard = LockGuard> {
    /// This caller runs the period.
    Started(Run<G>),
    /// The period already has this run.
    Skipped(RunRecord),
}

impl<G: Guard> Lock<G> {
    /// Returns a job that runs under this lock at most once in each calendar period. The period is the one in
    /// which the job is started, by this host's clock, even if it then waits for the lock.
    pub fn once_per(self, period: Period) -> Job<G> {
        Job { lock: self, schedule: Schedule::Calendar(period), retries: false }
    }

    /// Returns a job that runs under this lock at most once for this ID, such as a scheduler's planned start
    /// time. The ID has 1 to [`RunRecord::MAX_TEXT_BYTES`] bytes and no control characters.
    pub fn once_for(self, id: impl Into<String>) -> Job<G> {
        Job { lock: self, schedule: Schedule::Id(id.into()), retries: false }
    }
}

impl<G: Guard> Job<G> {
    /// Also starts a period whose last run failed or was abandoned. The work can then run more than once, so
    /// it must be safe to repeat.
    #[must_use]
    pub fn retry(mut self) -> Self {
        self.retries = true;
        self
    }

    /// Runs `work` unless the period has a run, records its outcome and releases the lock. Returns `None` if
    /// the period was skipped.
    ///
    /// An `Err` from `work`, a panic and a lost lease are recorded as failures. If the lease is lost, `work`
    /// is dropped at its current await point.
    ///
    /// # Errors
    ///
    /// As [`start`](Job::start) and [`Lock::run`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the run may be recorded as started, and then shows as abandoned.
    pub async fn run<T, E>(&self, work: impl AsyncFnOnce(&Run<G>) -> Result<T, E>) -> Result<Option<Result<T, E>>> {
        run_if_started(Some(self.start().await?), work).await
    }

    /// Like [`run`](Job::run), but also returns `None`, without waiting, if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`try_start`](Job::try_start) and [`Lock::run`].
    ///
    /// # Cancel safety
    ///
    /// As [`run`](Job::run).
    pub async fn try_run<T, E>(&self, work: impl AsyncFnOnce(&Run<G>) -> Result<T, E>) -> Result<Option<Result<T, E>>> {
        run_if_started(self.try_start().await?, work).await
    }

    /// Acquires the lock and records a run, unless the period has one. It waits for the lock only as long as
    /// the period may still need this caller.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`TooWeak`](crate::ErrorKind::TooWeak) if the store keeps no
    /// [run records](Guarantees::run_records); [`Lost`](crate::ErrorKind::Lost) if the lease was lost first.
    /// After an error of the store, the period may be recorded as started although no work began.
    ///
    /// # Cancel safety
    ///
    /// As [`run`](Job::run).
    pub async fn start(&self) -> Result<Start<G>> {
        let (log, period, end) = self.prepare()?;
        // Acquiring reports an outage, after the retries that the lock's settings allow.
        let look = async || match self.done(&log, &period).await {
            Err(error) if error.is_retryable() => Ok(None),
            done => done,
        };
        if let Some(run) = look().await? {
            return Ok(Start::Skipped(run));
        }
        let watch = async {
            loop {
                let clock = &log.engine.clock;
                runtime::on_any_runtime(clock.sleep_until(clock.now().after(POLL_INTERVAL))).await;
                if let Some(done) = look().await.transpose() {
                    return done;
                }
            }
        };
        let guard = tokio::select! {
            biased;
            guard = self.lock.acquire() => guard?,
            run = watch => return run.map(Start::Skipped),
        };
        self.record(guard, log, period, end).await
    }

    /// Like [`start`](Job::start), but returns `None` without waiting if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`start`](Job::start) and [`Lock::try_acquire`].
    ///
    /// # Cancel safety
    ///
    /// As [`run`](Job::run).
    pub async fn try_start(&self) -> Result<Option<Start<G>>> {
        let (log, period, end) = self.prepare()?;
        if let Some(run) = self.done(&log, &period).await? {
            return Ok(Some(Start::Skipped(run)));
        }
        let Some(guard) = self.lock.try_acquire().await? else { return Ok(None) };
        self.record(guard, log, period, end).await.map(Some)
    }

    /// The job's records, and the ID and the end of the current period.
    fn prepare(&self) -> Result<(RunLog, String, Option<SystemTime>)> {
        let owner = self.lock.owner();
        let log = RunLog { engine: owner.engine().clone(), name: self.lock.name()?.clone() };
        owner.require(&Guarantees::NONE.run_records(true))?;
        match &self.schedule {
            Schedule::Calendar(period) => period.at(SystemTime::now()).map(|(id, end)| (log, id, Some(end))),
            Schedule::Id(id) if id.trim().is_empty() => {
                Err(Error::invalid_config("the period ID is empty; check the variable that it comes from"))
            }
            Schedule::Id(id) if id.len() > RunRecord::MAX_TEXT_BYTES || id.contains(char::is_control) => {
                let (start, limit) = (id.chars().take(60).collect::<String>(), RunRecord::MAX_TEXT_BYTES);
                let text = format!("invalid period ID {start:?}: use at most {limit} bytes and no control characters");
                Err(Error::invalid_config(text))
            }
            Schedule::Id(id) => Ok((log, id.clone(), None)),
        }
    }

    fn may_replace(&self, run: &RunRecord) -> bool {
        self.retries && run.outcome != RunOutcome::Succeeded
    }

    /// The run of this period, if it makes another attempt unnecessary.
    async fn done(&self, log: &RunLog, period: &str) -> Result<Option<RunRecord>> {
        Ok(log.read().await?.into_iter().find(|run| run.period == period && !self.may_replace(run)))
    }

    async fn record(&self, guard: G, log: RunLog, period: String, end: Option<SystemTime>) -> Result<Start<G>> {
        let (lease, began) = (guard.lease().validity(), log.engine.clock.now());
        let mut record = RunRecord {
            period,
            attempt: 1,
            holder: lease.holder(),
            token: guard.token_if_any().map(FencingToken::number),
            host: lease.claim().info().host.clone(),
            pid: lease.claim().info().pid,
            outcome: RunOutcome::Running,
            reason: String::new(),
            started_ms: record::unix_millis(SystemTime::now()),
            duration_ms: None,
            period_end_ms: end.map(record::unix_millis),
        };
        let mut replaced = None;
        let change = |runs: &mut Vec<RunRecord>| {
            let at = runs.iter().position(|run| run.period == record.period);
            match at.map(|at| &runs[at]) {
                Some(run) if run.is(&record) => return None,
                Some(run) if !self.may_replace(run) => return Some(run.clone()),
                _ => {}
            }
            replaced = at.map(|at| runs.remove(at));
            record.attempt = replaced.as_ref().map_or(1, |run| run.attempt.saturating_add(1));
            runs.push(record.clone());
            None
        };
        let skipped = match log.update(Some(lease), lease.ttl(), change).await {
            Ok(None) => {
                let run = Run { guard, log, record, replaced, began };
                let Err(lost) = run.validity().check() else { return Ok(Start::Started(run)) };
                let _ = run.cancel().await;
                return Err(lost.into());
            }
            Ok(Some(run)) => Ok(Start::Skipped(run)),
            Err(error) => Err(error),
        };
        guard.waive_hold();
        let _ = guard.release().await;
        skipped
    }
}

impl<G: Guard> Clone for Job<G> {
    fn clone(&self) -> Self {
        Job { lock: self.lock.clone(), schedule: self.schedule.clone(), retries: self.retries }
    }
}

async fn run_if_started<G: Guard, T, E>(
    start: Option<Start<G>>,
    work: impl AsyncFnOnce(&Run<G>) -> Result<T, E>,
) -> Result<Option<Result<T, E>>> {
    let Some(Start::Started(run)) = start else { return Ok(None) };
    // The panic is resumed by `conclude`, so no broken state is observed.
    let work = AssertUnwindSafe(async { work(&run).await }).catch_unwind();
    let ended = run.validity().while_held(work).await;
    run.conclude(ended).await.map(Some)
}

impl<G: Guard> Run<G> {
    /// Records how the work ended, releases the lock, and passes on the work's result or panic.
    pub(crate) async fn conclude<T, E>(
        self,
        ended: Result<std::thread::Result<Result<T, E>>, LossReason>,
    ) -> Result<Result<T, E>> {
        // The work's error is not stored, because its text may contain secrets.
        let reason = match &ended {
            Ok(Ok(Ok(_))) => None,
            Ok(Ok(Err(_))) => Some("the work returned an error"),
            Ok(Err(_)) => Some("the work panicked"),
            Err(_) => Some("the lease was lost"),
        };
        let released = match reason {
            None => self.succeed().await,
            Some(reason) => self.fail(reason).await,
        };
        unless_lost(ended?.unwrap_or_else(|panic| resume_unwind(panic)), released)
    }
}
