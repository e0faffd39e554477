//! [`Records`]: the jobs and the abandonment marks of a store, which are stored together.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold::scheduling::JobStatus;
use leasehold::{Error, HeldBy, LockName, Locks};
use serde_json::Value;

use super::name::Name;
use crate::{failure, secrets};

/// This bounds the number of metric series.
const MAX_JOBS: usize = 500;
const MAX_CONCURRENT_READS: usize = 16;

#[derive(Default)]
pub(crate) struct Records {
    /// In the byte order of the names.
    pub(super) jobs: Vec<Job>,
    /// The jobs that must exist, but have no records.
    pub(super) missing: Vec<Name>,
    pub(super) abandoned: Vec<Abandoned>,
    /// Why some records were not read.
    pub(super) errors: Vec<String>,
}

/// One schedule of a job.
pub(crate) struct Job {
    pub(crate) name: Name,
    pub(crate) status: JobStatus,
    /// Its element in the output of `jobs --json`.
    pub(crate) json: Value,
    /// Its recent planned times with their runs, the latest first.
    pub(crate) due_runs: Vec<Value>,
    /// The messages of `jobs --check`.
    pub(crate) problems: Vec<String>,
}

/// A lock whose holder did not finish its work.
pub(super) struct Abandoned {
    pub(super) name: Name,
    pub(super) by: HeldBy,
}

pub(crate) struct RecordReader {
    pub(crate) grace: Option<Duration>,
    /// The jobs that must exist.
    pub(crate) expected: Vec<LockName>,
    pub(crate) describe: fn(&LockName, JobStatus) -> Job,
}

/// What is stored under one name.
struct Stored {
    statuses: Vec<JobStatus>,
    abandoned_by: Option<HeldBy>,
}

impl RecordReader {
    /// Reads the records of the `listed` names. Only a temporary error fails the call, so that one damaged record does
    /// not hide the others.
    pub(crate) async fn read(&self, locks: &Locks, listed: Result<Vec<LockName>, Error>) -> Result<Records, Error> {
        let mut records = Records::default();
        let mut names = match listed {
            Ok(names) => names,
            Err(error) if error.is_retryable() => return Err(error),
            Err(error) => {
                records.add_error(&format!("cannot list the jobs: {}", failure::with_causes(&error)));
                return Ok(records);
            }
        };
        // The expected jobs go first, so that the limit never makes one look missing.
        names.sort_by_key(|name| !self.expected.contains(name));
        let mut missing: BTreeSet<_> = self.expected.iter().collect();
        let mut job_count = 0;
        'names: for chunk in names.chunks(MAX_CONCURRENT_READS) {
            for (name, stored) in chunk.iter().zip(self.read_concurrently(locks, chunk).await) {
                let stored = match stored {
                    Ok(stored) => stored,
                    Err(error) if error.is_retryable() => return Err(error),
                    Err(error) => {
                        records.add_error(&format!("cannot read \"{name}\": {}", failure::with_causes(&error)));
                        missing.remove(name);
                        continue;
                    }
                };
                if !stored.statuses.is_empty() {
                    if job_count >= MAX_JOBS && !self.expected.contains(name) {
                        records.add_error(&format!(
                            "only the first {job_count} jobs were read; `leasehold prune` deletes those that are idle"
                        ));
                        break 'names;
                    }
                    job_count += 1;
                    missing.remove(name);
                }
                records.jobs.extend(stored.statuses.into_iter().map(|status| (self.describe)(name, status)));
                if let Some(by) = stored.abandoned_by {
                    records.abandoned.push(Abandoned { name: name.clone().into(), by });
                }
            }
        }
        records.jobs.sort_by(|job, other| job.name.stored.as_str().cmp(other.name.stored.as_str()));
        records.missing = missing.into_iter().map(|name| name.clone().into()).collect();
        Ok(records)
    }

    async fn read_concurrently(&self, locks: &Locks, names: &[LockName]) -> Vec<Result<Stored, Error>> {
        let spawn = |name: &LockName| tokio::spawn(read_name(locks.clone(), name.clone(), self.grace));
        let tasks: Vec<_> = names.iter().map(spawn).collect();
        let mut results = Vec::new();
        for task in tasks {
            results.push(task.await.expect("BUG: reading records panicked"));
        }
        results
    }
}

async fn read_name(locks: Locks, name: LockName, grace: Option<Duration>) -> Result<Stored, Error> {
    let statuses = locks.job_health(&name, grace).await?;
    let abandoned_by = locks.abandoned_by(&name).await?;
    Ok(Stored { statuses, abandoned_by })
}

impl Records {
    fn add_error(&mut self, message: &str) {
        self.errors.push(secrets::in_message(message));
    }
}
