//! [`RunLog`]: reads the run records of one job, and changes them by compare-and-swap.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::format::{self, Contents};
use super::record::{RunOutcome, RunRecord};
use crate::contract::{RunStore, StoredRuns};
use crate::engine::{Engine, is_temporary};
use crate::internal::Denials;
use crate::locks::Validity;
use crate::locks::retry::Retry;
use crate::observe::Verb;
use crate::runtime;
use crate::types::{Error, ErrorKind, LockName, Result, Space};

/// The run records of one job.
#[derive(Clone)]
pub(super) struct RunLog {
    pub(super) engine: Arc<Engine>,
    pub(super) name: LockName,
}

impl RunLog {
    fn store(&self) -> Result<&dyn RunStore> {
        let refusal = || Error::refused(ErrorKind::TooWeak, "this store does not keep run records");
        self.engine.store.run_store().ok_or_else(refusal)
    }

    async fn read_stored(&self) -> Result<(Option<StoredRuns>, Contents)> {
        let stored = self.engine.bounded(Verb::Runs, self.store()?.read_runs(&self.name)).await?;
        let contents = format::decode_stored(&self.name, stored.as_ref())?;
        Ok((stored, contents))
    }

    pub(super) async fn read_contents(&self) -> Result<Contents> {
        Ok(self.read_stored().await?.1)
    }

    /// The runs as stored, oldest first.
    pub(super) async fn read(&self) -> Result<Vec<RunRecord>> {
        Ok(self.read_contents().await?.runs)
    }

    /// The contents, with the runs that lost their lock without an outcome shown as abandoned.
    pub(super) async fn inspect(&self) -> Result<Contents> {
        let earlier = self.read_contents().await?;
        if earlier.runs.iter().all(|run| run.outcome != RunOutcome::Running) {
            return Ok(earlier);
        }
        let holders = self.engine.bounded(Verb::Inspect, self.engine.store.inspect(&self.name, Space::Locks)).await?;
        // A run may have ended, or begun, since the first read.
        let mut contents = self.read_contents().await?;
        for run in &mut contents.runs {
            let was_running = run.outcome == RunOutcome::Running && earlier.runs.contains(run);
            if was_running && !holders.iter().any(|by| by.holder == Some(run.holder) && !by.vacant) {
                run.outcome = RunOutcome::Abandoned;
            }
        }
        Ok(contents)
    }

    /// Applies `change` to the runs and stores the result, retrying for up to `timeout`. With a `lease`, the
    /// write requires that it still holds the lock.
    ///
    /// `change` must be idempotent, because after a lost reply it sees its own result.
    pub(super) async fn update<T>(
        &self,
        lease: Option<&Validity>,
        timeout: Duration,
        mut change: impl FnMut(&mut Vec<RunRecord>) -> T,
    ) -> Result<T> {
        self.update_contents(lease, timeout, |contents: &mut Contents| change(&mut contents.runs)).await
    }

    /// Like [`update`](RunLog::update), for the runs and the mark.
    pub(super) async fn update_contents<T>(
        &self,
        lease: Option<&Validity>,
        timeout: Duration,
        mut change: impl FnMut(&mut Contents) -> T,
    ) -> Result<T> {
        let mut retry = Retry::new(&self.engine.clock, lease).timeout(timeout);
        let mut denials = Denials::default();
        loop {
            let error = match self.try_update(lease, &mut change).await {
                Ok(Some(output)) => {
                    self.engine.has_updated_runs.store(true, Ordering::Relaxed);
                    return Ok(output);
                }
                Ok(None) => {
                    if let Some(lease) = lease {
                        // The store refuses in the same way if the lease is gone, which a renewal reveals.
                        let _ = runtime::on_any_runtime(self.engine.renew_now(lease.session())).await;
                    }
                    let text = format!("the run records of \"{}\" kept changing during a write; try again", self.name);
                    Error::refused(ErrorKind::Unavailable, text)
                }
                Err(error) if is_temporary(&error, self.engine.has_updated_runs.load(Ordering::Relaxed)) => error,
                Err(error) => return Err(error),
            };
            denials.note(&error)?;
            retry.back_off(error).await?;
        }
    }

    /// Returns `None` if the store refused the write.
    async fn try_update<T>(
        &self,
        lease: Option<&Validity>,
        change: &mut impl FnMut(&mut Contents) -> T,
    ) -> Result<Option<T>> {
        let (stored, before) = self.read_stored().await?;
        let mut contents = before.clone();
        let output = change(&mut contents);
        if contents == before {
            return Ok(Some(output));
        }
        let text = format::encode(&contents);
        let write =
            self.store()?.replace_runs(&self.name, lease.map(Validity::claim), stored.as_ref(), text.as_deref());
        Ok(self.engine.bounded(Verb::Runs, write).await?.then_some(output))
    }
}
