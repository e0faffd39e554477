//! `leasehold serve`: scans the store for the HTTP server in [`crate::serve`].

use std::cmp::Reverse;
use std::convert::Infallible;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use leasehold::{Error, ErrorKind, Locks, StoreUrl};
use serde_json::Value;
use tokio::time::sleep;

use super::doctor::Diagnosis;
use super::{holders, jobs, runs};
use crate::cli::{Serve, StoreArgs};
use crate::failure::{self, Failure, status};
use crate::serve::{self, Access, FirstSeen, HeldName, Job, Monitor, Scan};
use crate::supervise::Signals;
use crate::{output, secrets, store};

/// Each queue takes a call, so a scan reads only this many, and only for this long.
const MAX_QUEUES: usize = 250;
const MAX_QUEUE_TIME: Duration = Duration::from_secs(2);
/// The share of those queues that one viewer's filter can claim.
const MAX_QUEUES_PER_FILTER: usize = 20;
/// This also bounds the number of metric series.
const MAX_JOBS: usize = 500;
const SHOWN_RUNS: usize = 20;
/// A diagnosis probes every server, and its findings rarely change.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(300);

/// Serves until a signal arrives.
pub(crate) async fn run(args: Serve, store_args: &StoreArgs) -> Result<(), Failure> {
    let access = Access::new(&args)?;
    let profile = store::chosen(store_args)?;
    let (url, mut signals) = (profile.store_url()?, Signals::new()?);
    let cannot_listen =
        |error| Failure::system(format!("cannot listen on {}: {error}; choose another with --listen", args.listen));
    let listener = TcpListener::bind(args.listen).map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    let monitor = Arc::new(Monitor::new(store::describe(&profile), args.interval));
    output::print_notice(&format!("serving {} at http://{address}/", monitor.store));
    let scanning = async {
        let locks = connect(store_args, &monitor).await?;
        let ttl = profile.ttl.unwrap_or(Locks::DEFAULT_TTL);
        let old_url = store::describe_old(&profile);
        let scanner =
            Scanner { locks, url, old_url, ttl, grace: args.grace, diagnosis: None, first_seen: FirstSeen::default() };
        Ok::<_, Failure>(scanner.run(&monitor).await)
    };
    tokio::select! {
        result = scanning => result.map(|never| match never {}),
        result = serve::listen(listener, access, monitor.clone()) => {
            result.map(|never| match never {}).map_err(|error| Failure::system(format!("cannot serve requests: {error}")))
        }
        _ = signals.next_terminating() => Ok(()),
    }
}

/// Waits for a store that is unavailable, because reporting that is the server's job. Other failures are mistakes.
async fn connect(store_args: &StoreArgs, monitor: &Monitor) -> Result<Locks, Failure> {
    loop {
        match super::locks(store_args).await {
            Ok(locks) => return Ok(monitor.locks.get_or_init(|| locks).clone()),
            Err(failure) if failure.code() == status::UNAVAILABLE => monitor.publish(Err(failure.message().to_owned())),
            Err(failure) => return Err(failure),
        }
        sleep(monitor.interval).await;
    }
}

struct Scanner {
    locks: Locks,
    url: StoreUrl,
    old_url: Option<String>,
    ttl: Duration,
    grace: Duration,
    diagnosis: Option<(Instant, Result<Value, String>)>,
    first_seen: FirstSeen,
}

impl Scanner {
    async fn run(mut self, monitor: &Monitor) -> Infallible {
        loop {
            monitor.wanted().await;
            let scan = self.scan(&monitor.filters()).await;
            if scan.is_err() {
                // The store may come back with other settings.
                self.diagnosis = None;
            }
            monitor.publish(scan.map_err(|error| failure::with_causes(&error)));
            sleep(monitor.interval).await;
        }
    }

    async fn scan(&mut self, filters: &[String]) -> Result<Scan, Error> {
        let (started, time) = (Instant::now(), SystemTime::now());
        let mut locks = HeldName::group(holders::list(&self.locks).await?);
        self.first_seen.update(&mut locks, Instant::now());
        let queue_notice = self.read_queues(&mut locks, filters).await?;
        let mut job_notices = Vec::new();
        let jobs = match self.read_jobs(&mut job_notices).await {
            Ok(jobs) => Some(jobs),
            Err(error) if error.is_retryable() => return Err(error),
            Err(error) => {
                job_notices = vec![format!("cannot read the jobs: {}", failure::with_causes(&error))];
                None
            }
        };
        let doctor = self.diagnose().await;
        Ok(Scan { started, time, duration: started.elapsed(), locks, queue_notice, jobs, job_notices, doctor })
    }

    /// Reads the queues that viewers have searched for, then those of the longest holds. Returns why some are unread.
    async fn read_queues(&self, locks: &mut [HeldName], filters: &[String]) -> Result<Option<String>, Error> {
        let mut order = Vec::new();
        for filter in filters {
            order.extend((0..locks.len()).filter(|at| locks[*at].name.matches(filter)).take(MAX_QUEUES_PER_FILTER));
        }
        let mut by_age: Vec<_> = (0..locks.len()).collect();
        by_age.sort_by_cached_key(|at| Reverse(locks[*at].held_for()));
        let (started, mut read) = (Instant::now(), 0);
        for at in order.into_iter().chain(by_age) {
            if locks[at].waiters.is_some() {
                continue;
            }
            if read == MAX_QUEUES || started.elapsed() > MAX_QUEUE_TIME {
                return Ok(Some(format!("only {read} queues were read; filter by name to see another")));
            }
            match self.locks.waiters_in(locks[at].space, &locks[at].name.stored).await {
                Ok(waiters) => locks[at].waiters = Some(waiters),
                Err(error) if error.is_retryable() => return Err(error),
                Err(error) => return Ok(Some(holders::unreadable_queue(&error))),
            }
            read += 1;
        }
        Ok(None)
    }

    async fn read_jobs(&self, notices: &mut Vec<String>) -> Result<Vec<Job>, Error> {
        let mut all = Vec::new();
        if !self.locks.guarantees().run_records {
            return Ok(all);
        }
        let names = self.locks.jobs().await?;
        if names.len() > MAX_JOBS {
            notices.push(format!(
                "only the first {MAX_JOBS} of {} jobs were read; `leasehold prune` deletes those that are idle",
                names.len()
            ));
        }
        for name in names.iter().take(MAX_JOBS) {
            match self.locks.job_status(name, self.grace).await {
                Ok(statuses) => all.extend(statuses.into_iter().map(|status| Job {
                    name: name.clone().into(),
                    json: jobs::to_json(name, &status),
                    runs: status.runs.iter().take(SHOWN_RUNS).map(runs::json).collect(),
                    status,
                })),
                Err(error) if error.is_retryable() => return Err(error),
                // One damaged record must not hide the other jobs.
                Err(error) if error.kind() == ErrorKind::Protocol => notices.push(error.to_string()),
                Err(error) => notices.push(format!("cannot read \"{name}\": {}", failure::with_causes(&error))),
            }
        }
        Ok(all)
    }

    async fn diagnose(&mut self) -> Result<Value, String> {
        if let Some((_, result)) = self.diagnosis.as_ref().filter(|(made, _)| made.elapsed() < DIAGNOSIS_INTERVAL) {
            return result.clone();
        }
        let result = match Diagnosis::of(&self.locks, self.ttl, true).await {
            Ok(diagnosis) => Ok(diagnosis.json(&self.url, self.old_url.as_deref())),
            Err(failure) => Err(secrets::in_message(&format!("cannot diagnose the store: {}", failure.message()))),
        };
        self.diagnosis = Some((Instant::now(), result.clone()));
        result
    }
}
