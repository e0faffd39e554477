//! [`Suite`]: runs the cases inside a program.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, mpsc};
use std::time::{Duration, Instant};

use lock_core::TokenRaiser;

use crate::case::Case;
use crate::cases;
use crate::context::Context;
use crate::ensure::CaseResult;
use crate::factory::{Factory, Failure};
use crate::precondition::Missed;
use crate::queue_traits::QueueTraits;
use crate::report::{Outcome, Report, Verdict};
use crate::requirement::Capabilities;
use crate::stall_monitor::StallMonitor;

/// Runs the cases inside a program and returns a [`Report`]. [`run`](crate::run) is for the test
/// file of a store.
pub struct Suite {
    factory: Arc<dyn Factory>,
    deadline: Duration,
    threads: usize,
    to_first_failure: bool,
    filter: Option<String>,
}

/// A case fails after this many inconclusive attempts.
const MAX_ATTEMPTS: usize = 4;

impl Suite {
    /// A suite of all cases for this store.
    pub fn new(factory: impl Factory) -> Suite {
        Suite::from_factory(Arc::new(factory))
    }

    /// The names of all cases, as `group::case`, in the order in which they run.
    pub fn case_names() -> impl Iterator<Item = &'static str> {
        cases::all().map(|case| case.name)
    }

    pub(crate) fn from_factory(factory: Arc<dyn Factory>) -> Suite {
        let deadline = Duration::from_secs(60) + factory.ttl() * 30;
        Suite { factory, deadline, threads: 4, to_first_failure: false, filter: None }
    }

    /// Sets the time limit of one case; by default one minute and thirty TTLs. A case that takes
    /// longer has failed.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Suite {
        self.deadline = deadline;
        self
    }

    /// Sets the number of cases that run at the same time; by default four. They mostly wait.
    #[must_use]
    pub fn threads(mut self, threads: usize) -> Suite {
        self.threads = threads.max(1);
        self
    }

    /// Stops after the first failure.
    #[must_use]
    pub fn to_first_failure(mut self) -> Suite {
        self.to_first_failure = true;
        self
    }

    /// Runs only cases whose names contain this.
    #[must_use]
    pub fn only(mut self, part: impl Into<String>) -> Suite {
        self.filter = Some(part.into());
        self
    }

    /// Runs the cases. It blocks, and must not be called inside a runtime.
    ///
    /// # Errors
    ///
    /// The error of the factory if the store cannot be deployed and opened.
    pub fn run(&self) -> Result<Report, Failure> {
        let capabilities = self.probe()?;
        let matches = |case: &&Case| self.filter.as_ref().is_none_or(|part| case.name.contains(part));
        let cases: Vec<_> = cases::all().filter(matches).collect();
        let (next, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
        let outcomes = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for _ in 0..self.threads {
                scope.spawn(|| {
                    while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let Some(outcome) = self.run_case(case, &capabilities, &stop) else { return };
                        if self.to_first_failure && matches!(outcome.verdict, Verdict::Failed(_)) {
                            stop.store(true, Ordering::Relaxed);
                        }
                        outcomes.lock().unwrap_or_else(PoisonError::into_inner).push(outcome);
                    }
                });
            }
        });
        let mut outcomes = outcomes.into_inner().unwrap_or_else(PoisonError::into_inner);
        outcomes.sort_by_key(|outcome| cases.iter().position(|case| case.name == outcome.case));
        Ok(Report { outcomes })
    }

    /// Opens the store once and reads its guarantees.
    pub(crate) fn probe(&self) -> Result<Capabilities, Failure> {
        let runtime = self.factory.runtime()?;
        let probed: Result<_, Failure> = runtime.block_on(async {
            let deployment = self.factory.deploy().await?;
            let opened = tokio::time::timeout(self.deadline, deployment.open()).await;
            let store = opened.map_err(|_| "opening the store timed out")??;
            Ok(Capabilities {
                guarantees: store.guarantees(),
                faults: self.factory.faults(),
                ends_sessions: self.factory.ends_sessions(),
                has_token_raiser: store.token_raiser().is_some(),
                has_lease_passer: store.lease_passer().is_some(),
                has_record_store: store.token_raiser().and_then(TokenRaiser::record_store).is_some(),
                has_run_store: store.run_store().is_some(),
                queue: QueueTraits::probe(&*store, self.deadline).await,
                is_time_paused: is_time_paused(),
            })
        });
        runtime.shutdown_background();
        probed
    }

    /// Runs one case until it concludes; `None` if the run was stopped. A violation is never repeated.
    pub(crate) fn run_case(&self, case: &Case, capabilities: &Capabilities, stop: &AtomicBool) -> Option<Outcome> {
        static SERVERS: RwLock<()> = RwLock::new(());
        if stop.load(Ordering::Relaxed) {
            return None;
        }
        let (started, mut ttl) = (Instant::now(), self.factory.ttl());
        let (mut inconclusive, mut longest_stall) = (Vec::new(), Duration::ZERO);
        let verdict = loop {
            if let Some(why) = case.skip_reason(capabilities) {
                break Verdict::Ignored(why);
            }
            // The large batch keeps the servers too busy to renew other cases' short leases. A repeatedly inconclusive
            // case also runs alone, because the other cases may be the cause.
            let runs_alone = case.name == "renewal::of_a_thousand_entries_answers_all" || inconclusive.len() >= 2;
            let _turn = if runs_alone { (Some(SERVERS.write()), None) } else { (None, Some(SERVERS.read())) };
            // An overloaded machine delays nothing in paused time, so it excuses nothing.
            let monitor = if capabilities.is_time_paused { None } else { Some(StallMonitor::start()) };
            let result = self.run_once(case, capabilities, ttl, stop)?;
            longest_stall = monitor.map_or(Duration::ZERO, |monitor| monitor.longest());
            let Err(failure) = result else { break Verdict::Passed };
            match Missed::of(&failure) {
                Some(Missed::Expired(reason)) => {
                    inconclusive.push(reason);
                    ttl *= 2;
                }
                // The TTL stays, because a longer one would hide a store that delays its renewals.
                Some(Missed::Late(reason)) if longest_stall >= ttl / 4 => {
                    inconclusive.push(format!("{reason}; the machine was overloaded for {longest_stall:.0?}"));
                }
                Some(Missed::Late(reason)) => {
                    break Verdict::Failed(format!("{reason}; the longest overload lasted only {longest_stall:.0?}"));
                }
                Some(Missed::Election(reason)) => inconclusive.push(reason),
                None => break Verdict::Failed(failure.to_string()),
            }
            if inconclusive.len() == MAX_ATTEMPTS {
                break Verdict::Failed(format!("no conclusion in {MAX_ATTEMPTS} attempts; the last: {failure}"));
            }
        };
        Some(Outcome { case: case.name, verdict, took: started.elapsed(), inconclusive, longest_stall })
    }

    /// Runs one case on its own thread and runtime, so that a case that hangs or blocks its thread
    /// fails alone.
    fn run_once(
        &self,
        case: &Case,
        capabilities: &Capabilities,
        ttl: Duration,
        stop: &AtomicBool,
    ) -> Option<CaseResult> {
        let (sender, receiver) = mpsc::channel();
        let (factory, case, capabilities, deadline) = (self.factory.clone(), *case, *capabilities, self.deadline);
        std::thread::spawn(move || {
            let result = catch_unwind(AssertUnwindSafe(|| {
                let runtime = factory.runtime()?;
                let result = runtime.block_on(async {
                    let result = async {
                        let deployment = match case.fault() {
                            Some(fault) => factory.deploy_for(fault).await?,
                            None => factory.deploy().await?,
                        };
                        let codes = factory.finding_codes();
                        (case.run)(Context::new(deployment, &capabilities, ttl, codes)).await
                    };
                    let late = || format!("the case did not finish within {deadline:.0?}").into();
                    tokio::time::timeout(deadline, result).await.unwrap_or_else(|_| Err(late()))
                });
                runtime.shutdown_background();
                result
            }));
            // The receiver is gone if the run was stopped.
            let _ = sender.send(result.unwrap_or_else(|panic| Err(panic_message(&*panic).into())));
        });
        let give_up_at = Instant::now() + self.deadline + Duration::from_secs(5);
        loop {
            match receiver.recv_timeout(Duration::from_millis(20)) {
                Ok(result) => return Some(result),
                Err(_) if stop.load(Ordering::Relaxed) => return None,
                Err(_) if Instant::now() > give_up_at => {
                    return Some(Err(
                        format!("the case blocked its thread for longer than {:.0?}", self.deadline).into()
                    ));
                }
                Err(_) => {}
            }
        }
    }
}

impl std::fmt::Debug for Suite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Suite")
            .field("deadline", &self.deadline)
            .field("threads", &self.threads)
            .finish_non_exhaustive()
    }
}

/// Returns true if the current runtime's clock stands still while its thread is blocked.
fn is_time_paused() -> bool {
    let before = tokio::time::Instant::now();
    std::thread::sleep(Duration::from_millis(1));
    before.elapsed().is_zero()
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    format!("the case panicked: {}", text.unwrap_or_default())
}
