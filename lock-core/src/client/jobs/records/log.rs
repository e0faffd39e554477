//! [`RunLog`]: reads the run records of one job, and changes them by compare-and-swap.
//!
//! A change reads the text, edits it, and writes it back unless another writer came first. After a refusal or a
//! temporary error it starts again with the read, which also shows whether a write without a reply was applied.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::format::{self, Contents};
use super::older_versions;
use super::record::{RunOutcome, RunRecord};
use crate::client::engine::Engine;
use crate::client::locks::Validity;
use crate::contract::{Claim, RunStore, StoredRuns};
use crate::support::observe::Verb;
use crate::support::retry::Retry;
use crate::support::runtime;
use crate::types::{Error, ErrorKind, HeldBy, LockName, Moment, Result, Space};

/// The bounds of the interval at which a host polls the records for another host's run.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The run records of one job.
#[derive(Clone)]
pub(in crate::client::jobs) struct RunLog {
    pub(in crate::client::jobs) engine: Arc<Engine>,
    pub(in crate::client::jobs) name: LockName,
}

/// The result of one compare-and-swap.
enum Update<T> {
    /// The change is stored, or had nothing to change.
    Applied(T),
    /// The text has changed since the read, or the lease has ended.
    Refused,
}

impl RunLog {
    fn store(&self) -> Result<&dyn RunStore> {
        let refusal = || Error::refused(ErrorKind::TooWeak, "this store does not keep run records");
        self.engine.store.run_store().ok_or_else(refusal)
    }

    pub(super) async fn read_stored(&self) -> Result<Option<StoredRuns>> {
        self.engine.connected().await?;
        self.engine.record_call(Box::pin(async { self.store()?.read_runs(&self.name).await })).await
    }

    pub(super) async fn replace_stored(
        &self,
        holder: Option<Claim>,
        before: Option<StoredRuns>,
        text: Option<String>,
    ) -> Result<bool> {
        self.engine.connected().await?;
        let write =
            async { self.store()?.replace_runs(&self.name, holder.as_ref(), before.as_ref(), text.as_deref()).await };
        self.engine.record_call(Box::pin(write)).await
    }

    pub(in crate::client::jobs) async fn read_contents(&self) -> Result<Contents> {
        let stored = self.read_stored().await?;
        self.decode(stored.as_ref())
    }

    /// The contents, with the digest of this ID even if that has overflowed.
    pub(in crate::client::jobs) async fn read_with_id(&self, id: Option<&str>) -> Result<Contents> {
        let mut contents = self.read_contents().await?;
        if let Some(id) = id {
            // Boxed, because it is rare and would enlarge the future of every start.
            Box::pin(self.look_up(id, &mut contents)).await?;
        }
        Ok(contents)
    }

    /// The contents, with a definition for every schedule that has records.
    fn decode(&self, stored: Option<&StoredRuns>) -> Result<Contents> {
        let mut contents = format::decode_stored(&self.name, stored)?;
        older_versions::define_recorded(&mut contents.definitions, &contents.runs);
        Ok(contents)
    }

    /// The runs as stored, oldest first.
    pub(in crate::client::jobs) async fn read(&self) -> Result<Vec<RunRecord>> {
        Ok(self.read_contents().await?.runs)
    }

    /// Sleeps until the next read of a poll that `began` then. The interval is a tenth of the time since.
    pub(in crate::client::jobs) async fn sleep_before_poll(&self, began: Moment) {
        let clock = &self.engine.clock;
        let waited = clock.now().since(began);
        let interval = (waited / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
        runtime::on_any_runtime(clock.sleep_until(clock.now().after(interval))).await;
    }

    /// The holders of the job's lock.
    pub(in crate::client::jobs) async fn holders(&self) -> Result<Vec<HeldBy>> {
        self.engine.connected().await?;
        self.engine.bounded(Verb::Inspect, self.engine.store.inspect(&self.name, Space::Locks)).await
    }

    /// The contents, with the runs that lost their lock without an outcome shown as abandoned.
    pub(in crate::client::jobs) async fn inspect(&self) -> Result<Contents> {
        let earlier = self.read_contents().await?;
        if earlier.runs.iter().all(|run| run.outcome != RunOutcome::Running) {
            return Ok(earlier);
        }
        let holders = self.holders().await?;
        // A run may have ended, or begun, since the first read.
        let mut contents = self.read_contents().await?;
        for run in &mut contents.runs {
            let was_running = run.outcome == RunOutcome::Running && earlier.runs.contains(run);
            let has_lock = holders.iter().any(|by| by.holder == Some(run.holder) && !by.vacant);
            if was_running && !has_lock {
                run.outcome = RunOutcome::Abandoned;
            }
        }
        Ok(contents)
    }

    /// Applies `change` to the contents and stores the result, retrying for up to `timeout`. With a `lease`, the
    /// write requires that it still holds the lock.
    ///
    /// `change` must be idempotent, because after a lost reply it sees its own result.
    pub(in crate::client::jobs) async fn update_contents<T>(
        &self,
        lease: Option<&Validity>,
        timeout: Duration,
        change: impl FnMut(&mut Contents) -> T,
    ) -> Result<T> {
        self.update_with_id(None, lease, timeout, change).await
    }

    /// Like [`update_contents`](RunLog::update_contents), for the start of an ID. `change` sees its digest even if that
    /// has overflowed, and the write makes room for another.
    pub(in crate::client::jobs) async fn update_with_id<T>(
        &self,
        id: Option<&str>,
        lease: Option<&Validity>,
        timeout: Duration,
        mut change: impl FnMut(&mut Contents) -> T,
    ) -> Result<T> {
        let had_access = self.engine.has_updated_runs.load(Ordering::Relaxed) || !self.engine.store.is_connected();
        let mut retry = Retry::for_holder(Some(timeout)).had_access(had_access);
        loop {
            let error = match self.try_update(id, lease, &mut change).await {
                Ok(Update::Applied(output)) => {
                    self.engine.has_updated_runs.store(true, Ordering::Relaxed);
                    return Ok(output);
                }
                Ok(Update::Refused) => {
                    if let Some(lease) = lease {
                        // The store refuses in the same way if the lease is gone, which a renewal reveals.
                        let _ = runtime::on_any_runtime(self.engine.renew_now(lease.session())).await;
                    }
                    let text = format!("the run records of \"{}\" kept changing during a write; try again", self.name);
                    Error::refused(ErrorKind::Unavailable, text)
                }
                Err(error) => error,
            };
            if let Some(lease) = lease {
                lease.require()?;
            }
            retry.back_off(error).await?;
        }
    }

    async fn try_update<T>(
        &self,
        id: Option<&str>,
        lease: Option<&Validity>,
        change: &mut impl FnMut(&mut Contents) -> T,
    ) -> Result<Update<T>> {
        let stored = self.read_stored().await?;
        let mut before = self.decode(stored.as_ref())?;
        if let Some(id) = id {
            if !Box::pin(self.move_excess(&mut before)).await? {
                return Ok(Update::Refused);
            }
            Box::pin(self.look_up(id, &mut before)).await?;
        }
        let mut contents = before.clone();
        let output = change(&mut contents);
        if contents == before {
            return Ok(Update::Applied(output));
        }
        let text = format::encode(&contents);
        // The limits of the text can undo a change.
        if text.as_ref() == stored.as_ref().map(|stored| &stored.text) {
            return Ok(Update::Applied(output));
        }
        let holder = lease.map(Validity::claim).cloned();
        let is_replaced = self.replace_stored(holder, stored, text).await?;
        Ok(if is_replaced { Update::Applied(output) } else { Update::Refused })
    }
}
