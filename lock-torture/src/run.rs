//! [`run`]: a whole run, and its outcome.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::store::kit::locked;
use leasehold::{BreakMode, Error, ErrorKind, Guarantees, Locks, Result, Space, registry};
use lock_conformance::Random;

use crate::deployment::Deployment;
use crate::figures::Figures;
use crate::journal::Journal;
use crate::nemesis::{StoreNemesis, WorkerNemesis};
use crate::overlap::{Overlap, overlaps};
use crate::plan::Plan;
use crate::resource::Resource;
use crate::time::now;
use crate::verdict::Verdict;
use crate::worker::Order;

/// A run that has ended, and what came of it.
#[derive(Debug)]
pub struct Run {
    pub(crate) plan: Plan,
    pub(crate) store: String,
    pub(crate) promised: Guarantees,
    pub(crate) journal: Journal,
    pub(crate) overlaps: Vec<Overlap>,
    pub(crate) figures: Figures,
    /// The first broken law of each history, in words.
    pub(crate) violation: Option<String>,
    /// Number of processes that took locks.
    pub(crate) workers: usize,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
}

/// Lets workers take locks of this store for the time of the plan, or until `is_over`, and disturbs
/// them. It blocks meanwhile. The workers are processes of this program, whose `main` function must
/// ask [`is_worker`](crate::is_worker) first.
///
/// # Errors
///
/// Those of the store before anything is disturbed. [`TooWeak`](ErrorKind::TooWeak) for a store
/// whose locks have no tokens, by which the checker orders them. An error if a worker has ended by
/// itself, with what it said.
///
/// # Panics
///
/// If a server that the run has started does not start again.
pub fn run(plan: &Plan, mut deployment: Deployment, is_over: impl Fn() -> bool + Sync) -> Result<Run> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::invalid_config(format!("cannot start the async runtime: {error}")))?;
    let promised = runtime.block_on(prepare(&deployment))?;
    let journal = Arc::new(Mutex::new(Journal::new(plan.journal.as_deref())?));
    let orders = orders(plan, &deployment, Resource::start(&journal)?.port());
    let mut random = Random::new(plan.seed);
    let (of_workers, of_store) = (Random::new(random.next_u64()), Random::new(random.next_u64()));

    let (started, end, has_failed) = (now(), Instant::now() + plan.duration, AtomicBool::new(false));
    let is_over = || {
        let has_enough = || locked(&journal).leases().len() >= plan.leases;
        Instant::now() >= end || has_failed.load(Ordering::Relaxed) || has_enough() || is_over()
    };
    let store = deployment.shown_url();
    let workers = std::thread::scope(|scope| {
        let nemesis = StoreNemesis::new(&mut deployment, &journal, of_store, plan.fault_interval, plan.ttl);
        scope.spawn(|| nemesis.run(is_over));
        let workers = WorkerNemesis::start(orders, &journal, of_workers, plan.fault_interval).run(is_over);
        has_failed.store(workers.is_err(), Ordering::Relaxed);
        workers
    });
    let ended = now();
    runtime.block_on(clean_up(plan, &deployment));
    let workers = workers?;

    let journal = std::mem::take(&mut *locked(&journal));
    let overlaps = overlaps(journal.leases());
    let figures = Figures::of(&journal, &overlaps);
    let broken = journal.observations().check().err();
    let violation = broken.map(|(subject, violation)| format!("\"{}\": {violation}", subject.name));
    Ok(Run { plan: plan.clone(), store, promised, journal, overlaps, figures, violation, workers, started, ended })
}

/// Time limit for the first answer of a server that was started for this run.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Makes what the store needs, if it was started for this run. Returns what it promises.
async fn prepare(deployment: &Deployment) -> Result<Guarantees> {
    let started = Instant::now();
    loop {
        match try_prepare(deployment).await {
            // Its first answers may take longer than a response may in the run.
            Err(error) if deployment.is_own() && error.is_retryable() && started.elapsed() < START_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            prepared => return prepared,
        }
    }
}

async fn try_prepare(deployment: &Deployment) -> Result<Guarantees> {
    if deployment.is_own() {
        registry().init(&deployment.url().parse()?).await?;
    }
    let locks = leasehold::connect(deployment.url()).await?;
    let promised = locks.guarantees();
    locks.close().await;
    match promised.tokens_survive {
        Some(_) => Ok(promised),
        None => {
            let text = "cannot test this store: it has no fencing tokens, which the checker needs to order leases";
            Err(Error::refused(ErrorKind::TooWeak, text))
        }
    }
}

/// What each worker is told.
fn orders(plan: &Plan, deployment: &Deployment, resource: u16) -> Vec<Order> {
    let order = |number: usize| Order {
        url: deployment.url_for(number).to_owned(),
        number,
        seed: 0,
        ttl: plan.ttl,
        names: plan.names(),
        resource,
    };
    (0..plan.workers).map(order).collect()
}

/// Gives back what killed workers still hold, at a store that goes on.
async fn clean_up(plan: &Plan, deployment: &Deployment) {
    if deployment.is_own() {
        return;
    }
    if let Ok(locks) = leasehold::connect(deployment.url()).await {
        for name in plan.names() {
            for space in [Space::Locks, Space::Permits] {
                free(&locks, &name, space).await;
            }
        }
        locks.close().await;
    }
}

async fn free(locks: &Locks, name: &str, space: Space) {
    for holder in locks.inspect_in(space, name).await.unwrap_or_default() {
        // Otherwise its lease ends by itself.
        drop(locks.break_lock(name, &holder, BreakMode::Now).await);
    }
}

impl Run {
    /// What was observed.
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// What it comes to in numbers.
    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// The moments at which too many held a name.
    pub fn overlaps(&self) -> &[Overlap] {
        &self.overlaps
    }

    /// The outcome.
    pub fn verdict(&self) -> Verdict {
        Verdict::of(&self.figures, self.violation.as_ref())
    }

    pub(crate) fn conclusion(&self) -> String {
        let conclusion = self.verdict().conclusion(&self.figures, &self.promised);
        match &self.violation {
            Some(violation) => format!("{conclusion} First violation: {violation}."),
            None => conclusion,
        }
    }
}
