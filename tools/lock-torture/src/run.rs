//! [`run`]: a whole run, and its outcome.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::guarantees::Guarantees;
use leasehold::inspecting::{BreakMode, Finding, Space};
use leasehold::store::kit::locked;
use leasehold::{Error, ErrorKind, Locks, Result, registry};
use lock_conformance::Random;

use crate::deployment::Deployment;
use crate::figures::Figures;
use crate::journal::Journal;
use crate::nemesis::{StoreNemesis, WorkerNemesis};
use crate::overlap::{LeaseEnd, Overlap, overlaps};
use crate::plan::Plan;
use crate::resource::Resource;
use crate::server_version::{known_bug, reported_version};
use crate::time::now;
use crate::verdict::Verdict;
use crate::worker::WorkerConfig;

/// A completed run and its results.
#[derive(Debug)]
pub struct Run {
    pub(crate) plan: Plan,
    pub(crate) store: String,
    pub(crate) guarantees: Guarantees,
    pub(crate) journal: Journal,
    pub(crate) overlaps: Vec<Overlap>,
    pub(crate) figures: Figures,
    /// A description of the first violation that the checker found.
    pub(crate) violation: Option<String>,
    /// The version that the server reported.
    pub(crate) version: Option<String>,
    /// A bug of the server's version, as the store's diagnosis describes it.
    pub(crate) known_bug: Option<String>,
    /// Number of processes that took locks.
    pub(crate) workers: usize,
    pub(crate) started: Duration,
    pub(crate) ended: Duration,
}

/// Runs workers against the store and injects faults, until the plan ends or `is_over` returns true. This function
/// blocks. The workers are processes of the current executable, whose `main` function must check
/// [`is_worker`](crate::is_worker) first.
///
/// # Errors
///
/// Returns the store's error if it fails before the run starts, and [`TooWeak`](ErrorKind::TooWeak) if it has no
/// fencing tokens, which the checker needs to order leases. Also fails, with the worker's message, if a worker exits
/// unexpectedly.
///
/// # Panics
///
/// Panics if a server that was started for the run fails to restart.
pub fn run(plan: &Plan, mut deployment: Deployment, is_over: impl Fn() -> bool + Sync) -> Result<Run> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::invalid_config(format!("cannot start the async runtime: {error}")))?;
    let (guarantees, findings) = runtime.block_on(prepare(&deployment))?;
    let version = deployment.version.clone().or_else(|| reported_version(&findings));
    let journal = Arc::new(Mutex::new(Journal::new(plan.journal.as_deref())?));
    let configs = configs(plan, &deployment, Resource::start(&journal)?.port());
    let mut random = Random::new(plan.seed);
    let (of_workers, of_store) = (Random::new(random.next_u64()), Random::new(random.next_u64()));
    // Compiling them can take seconds, which must not count as part of the run.
    let clocks = WorkerNemesis::build_clocks(configs.len());

    let (started, end, has_failed) = (now(), Instant::now() + plan.duration, AtomicBool::new(false));
    let is_over = || {
        let has_enough = || locked(&journal).leases().len() >= plan.leases;
        Instant::now() >= end || has_failed.load(Ordering::Relaxed) || has_enough() || is_over()
    };
    let store = deployment.shown_url();
    let is_freezing = AtomicBool::new(false);
    let workers = std::thread::scope(|scope| {
        let nemesis = StoreNemesis::new(&mut deployment, &journal, of_store, plan.fault_interval, plan.ttl);
        scope.spawn(|| nemesis.run(is_over, &is_freezing));
        let workers =
            WorkerNemesis::start(configs, clocks, &journal, of_workers, plan.fault_interval).run(is_over, &is_freezing);
        has_failed.store(workers.is_err(), Ordering::Relaxed);
        workers
    });
    let ended = now();
    runtime.block_on(clean_up(plan, &deployment));
    // Take the journal before returning an error. Otherwise the resource's threads would keep it, and the end of the
    // history would never reach its file.
    let journal = std::mem::take(&mut *locked(&journal));
    let workers = workers?;

    let run = Run::of(plan, store, guarantees, journal, deployment.servers.count() <= 1);
    Ok(Run { version, known_bug: known_bug(findings), workers, started, ended, ..run })
}

/// Time limit for the first answer of a server that was started for this run.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Initializes the store if it was started for this run. Returns its guarantees and its diagnosis.
async fn prepare(deployment: &Deployment) -> Result<(Guarantees, Vec<Finding>)> {
    let started = Instant::now();
    loop {
        match try_prepare(deployment).await {
            // A server that has just started may exceed the normal response timeout.
            Err(error) if deployment.is_own() && error.is_retryable() && started.elapsed() < START_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            prepared => return prepared,
        }
    }
}

async fn try_prepare(deployment: &Deployment) -> Result<(Guarantees, Vec<Finding>)> {
    if deployment.is_own() {
        registry().init(&deployment.url().parse()?).await?;
    }
    let locks = leasehold::connect(deployment.url()).await?;
    let guarantees = locks.guarantees();
    // Without a diagnosis, the report only lacks the server's version and its known bugs.
    let findings = locks.diagnose().await.unwrap_or_default();
    locks.close().await;
    match guarantees.tokens_survive {
        Some(_) => Ok((guarantees, findings)),
        None => {
            let text = "cannot test this store: it has no fencing tokens, which the checker needs to order leases";
            Err(Error::refused(ErrorKind::TooWeak, text))
        }
    }
}

/// Returns the settings of each worker.
fn configs(plan: &Plan, deployment: &Deployment, resource: u16) -> Vec<WorkerConfig> {
    let config = |number: usize| WorkerConfig {
        url: deployment.url_for(number).to_owned(),
        number,
        seed: 0,
        ttl: plan.ttl,
        names: plan.names(),
        resource,
    };
    (0..plan.workers).map(config).collect()
}

/// Releases the locks that killed workers still hold, if the store outlives the run.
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
        // If this fails, the lease will expire.
        drop(locks.break_lock(name, &holder, BreakMode::Now).await);
    }
}

impl Run {
    /// Checks a journal.
    fn of(plan: &Plan, store: String, guarantees: Guarantees, journal: Journal, has_one_server: bool) -> Run {
        let broken = journal.observations().check().err();
        let violation = broken.map(|(subject, violation)| format!("\"{}\": {violation}", subject.name));
        // The checker also rejects a grant beside a lease that the store ended early, whose holder may never have
        // seen the overlap. The figures and the timeline must show what it rejects.
        let end = if violation.is_some() { LeaseEnd::Promised } else { LeaseEnd::Observed };
        let overlaps = overlaps(journal.leases(), end);
        Run {
            plan: plan.clone(),
            store,
            guarantees,
            figures: Figures::of(&journal, &overlaps, has_one_server),
            journal,
            overlaps,
            violation,
            version: None,
            known_bug: None,
            workers: plan.workers,
            started: Duration::ZERO,
            ended: Duration::ZERO,
        }
    }

    /// Returns the recorded history.
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the statistics.
    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// Returns the intervals in which a lock had too many holders.
    pub fn overlaps(&self) -> &[Overlap] {
        &self.overlaps
    }

    /// The outcome.
    pub fn verdict(&self) -> Verdict {
        Verdict::of(&self.figures, self.violation.as_ref())
    }

    /// The verdict in a few words. Tokens can be wrong although no leases overlap.
    pub(crate) fn headline(&self) -> String {
        match self.verdict() {
            Verdict::Broken if self.overlaps.is_empty() => "lock guarantees were violated".to_owned(),
            verdict => verdict.to_string(),
        }
    }

    pub(crate) fn conclusion(&self) -> String {
        // The known bug of old etcd versions is a deposed leader's revocations, which our locks must survive.
        let known_bug = if self.store.starts_with("etcd") { None } else { self.known_bug.as_deref() };
        let conclusion = self.verdict().conclusion(&self.figures, &self.guarantees, known_bug);
        match &self.violation {
            Some(violation) => format!("{conclusion} First violation: {violation}."),
            None => conclusion,
        }
    }
}

#[cfg(test)]
mod tests {
    use leasehold::fencing::Realm;
    use leasehold::inspecting::{Evidence, Holder};
    use leasehold::locking::LockName;
    use lock_conformance::contention::Observation;
    use lock_conformance::history::ObservedLease;

    use super::*;
    use crate::journal::LeaseEntry;
    use crate::report::{page, summary};

    /// A run with these leases, each a token and the milliseconds of its grant, last valid check and release.
    fn run_with(leases: [[u64; 4]; 2]) -> Run {
        let (plan, mut journal) = (Plan::default(), Journal::default());
        for (worker, [token, times @ ..]) in leases.into_iter().enumerate() {
            let [returned, believed_until, released] = times.map(Duration::from_millis);
            let (invoked, expires, released) = (returned, Duration::MAX, Some(released));
            let lease =
                ObservedLease { token, invoked, returned, believed_until, expires, released, ..Default::default() };
            let (name, realm) = (LockName::new(&plan.names()[0]).expect("a name"), Realm::new("a"));
            let lease = Observation { name, realm, holder: Holder::fresh(), conversions: 0, lease };
            journal.note_lease(LeaseEntry { worker, lease });
        }
        Run::of(&plan, "etcd://host".to_owned(), Guarantees::of_consensus(3), journal, false)
    }

    const ENDED_EARLY: [[u64; 4]; 2] = [[282, 4_930, 5_525, 5_807], [367, 5_697, 5_698, 5_698]];

    #[test]
    fn lease_ended_early_appears_throughout_the_report() {
        let page = page(&run_with(ENDED_EARLY));
        for shown in ["<h1>Locks were held twice", "1 of 2 leases", r#""overlaps":[[0,false,5697.0,5698.0,[0,1]]]"#] {
            assert!(page.contains(shown), "{shown}");
        }
    }

    #[test]
    fn falling_token_alone_is_not_a_double_hold() {
        let run = run_with([[9, 100, 150, 200], [8, 300, 350, 400]]);
        let text = summary(&run);
        assert_eq!((run.verdict(), run.figures().double_holds), (Verdict::Broken, 0));
        assert!(!text.contains("held twice") && !text.contains("conflicting leases"), "{text}");
    }

    #[test]
    fn old_etcd_does_not_excuse_an_overlap() {
        let known_bug = Some("3.4.23 revokes leases early".to_owned());
        let text = summary(&Run { known_bug, ..run_with(ENDED_EARLY) });
        assert!(text.contains("violates its guarantees") && !text.contains("known bug"), "{text}");
    }

    #[test]
    fn known_server_bug_is_named() {
        let mut bug = Finding::info("version", "3.4.23 revokes leases early");
        bug.evidence = Some(Evidence::Refuted);
        let known_bug = known_bug(vec![Finding::warning("version", "untested"), bug]);
        let text = summary(&Run { known_bug, store: "redis://host".to_owned(), ..run_with(ENDED_EARLY) });
        assert!(text.contains("known bug") && text.contains("3.4.23 revokes leases early"), "{text}");
    }
}
