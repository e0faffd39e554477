//! Telling the next holder that the previous one ended without a release.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::format::{Contents, Mark};
use super::log::RunLog;
use super::record;
use crate::contract::StoreCall;
use crate::locks::options::HasOptions as _;
use crate::locks::{Guard, HeldLease, Lock, Locks, Marked};
use crate::observe::Verb;
use crate::sync::locked;
use crate::types::{HeldBy, LockName, Result, Space};

/// How long one attempt to release retries the removal of the mark.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(1);

/// # Detecting a dead holder
impl<G: Guard> Lock<G> {
    /// Makes the guard [report](crate::LockGuard::abandoned_by) a previous holder that ended without a release, so
    /// that the work can repair half-changed data first.
    ///
    /// The acquire stores a mark before it returns, and a release or drop of the guard removes it. The mark stays if
    /// the process dies, the work panics, the lease is lost, or the holder calls
    /// [`mark_abandoned`](crate::LockGuard::mark_abandoned). After [`waive_hold`](crate::LockGuard::waive_hold), which
    /// says that the work failed, the next holder gets the same report as this one. Only locks with this option write
    /// or read marks.
    ///
    /// It costs a read and a write at the acquire and at the release. The store must keep
    /// [run records](crate::Guarantees::run_records), and the guard cannot be detached.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let guard = locks.lock("ledger").detect_abandonment().acquire().await?;
    /// if let Some(holder) = guard.abandoned_by() {
    ///     eprintln!("{holder} did not finish; checking the ledger");
    /// }
    /// # guard.release().await }
    /// ```
    #[must_use]
    pub fn detect_abandonment(mut self) -> Self {
        self.options_mut().write_mark = Some(|lease| Box::pin(write_mark(lease, PreviousMark::Replace)));
        self
    }
}

/// Like [`Lock::detect_abandonment`], for a caller that does no work after a report. Its guard then leaves the previous
/// mark in place, where an operator can clear it at any time.
pub fn keep_previous_mark<G: Guard>(mut lock: Lock<G>) -> Lock<G> {
    lock.options_mut().write_mark = Some(|lease| Box::pin(write_mark(lease, PreviousMark::Keep)));
    lock
}

/// What a holder does with the mark of an earlier one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PreviousMark {
    Replace,
    Keep,
}

async fn write_mark(mut lease: HeldLease, treatment: PreviousMark) -> Result<HeldLease> {
    let log = RunLog { engine: lease.engine().clone(), name: lease.claim().name().clone() };
    let holder = lease.claim().holder();
    let info = lease.claim().info().clone();
    let token = lease.token().cloned();
    let previous = Arc::new(Mutex::new(None::<Mark>));
    // The mark of the latest attempt to write one.
    let own = Arc::new(Mutex::new(None::<Mark>));
    let remove = {
        let (log, previous, own) = (log.clone(), previous.clone(), own.clone());
        move |restores_previous: bool| -> StoreCall<()> {
            if locked(&own).is_none() {
                return Box::pin(async { Ok(()) });
            }
            let log = log.clone();
            let restored = if restores_previous { locked(&previous).clone() } else { None };
            let change = move |contents: &mut Contents| {
                if contents.mark.as_ref().is_some_and(|mark| mark.holder == holder) {
                    contents.mark.clone_from(&restored);
                }
            };
            Box::pin(async move { log.update_contents(None, REMOVAL_TIMEOUT, change).await })
        }
    };
    // Set before the write, so that dropping this future undoes it.
    lease.marked = Some(Box::new(Marked::new(remove)));
    let now_ms = record::unix_millis(log.engine.clock.wall_time());
    // Each attempt changes the text, so only a confirmed write ends the retries.
    let change = |contents: &mut Contents| {
        let mut own = locked(&own);
        // After a lost reply, a retry finds this holder's mark. After a refused write, the previous one may be cleared.
        let is_own = own.is_some() && contents.mark.as_ref().is_some_and(|mark| mark.holder == holder);
        if !is_own {
            locked(&previous).clone_from(&contents.mark);
            if treatment == PreviousMark::Keep && contents.mark.is_some() {
                return;
            }
        }
        let written_ms = contents.mark.as_ref().map_or(0, |mark| mark.written_ms.wrapping_add(1)).max(now_ms);
        *own = Some(Mark { holder, info: info.clone(), token: token.clone(), written_ms });
        contents.mark.clone_from(&own);
    };
    log.update_contents(Some(lease.validity()), lease.validity().ttl(), change).await?;
    lease.validity().require()?;
    if let Some(marked) = &mut lease.marked {
        marked.abandoned_by = locked(&previous).clone().map(Mark::held_by);
    }
    Ok(lease)
}

/// # Abandoned locks
impl<G: Guard> Locks<G> {
    /// Returns the holder that [abandoned](Lock::detect_abandonment) this lock, if no later one has taken over.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn abandoned_by(&self, name: impl AsRef<str>) -> Result<Option<HeldBy>> {
        Ok(abandoned_mark(&self.run_log(LockName::new(name)?)).await?.map(Mark::held_by))
    }

    /// Removes the mark of a holder that [abandoned](Lock::detect_abandonment) this lock, so that the next holder gets
    /// no report. Returns false if there was none, or if a new holder has taken it over. The mark of a live holder stays.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the mark may or may not have been removed.
    pub async fn clear_abandoned(&self, name: impl AsRef<str>) -> Result<bool> {
        let log = self.run_log(LockName::new(name)?);
        let Some(seen) = abandoned_mark(&log).await? else { return Ok(false) };
        let change = |contents: &mut Contents| {
            contents.mark.take_if(|mark| *mark == seen);
            // A holder that has replaced the mark puts it back if its work fails.
            contents.mark.is_none()
        };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await
    }
}

async fn abandoned_mark(log: &RunLog) -> Result<Option<Mark>> {
    if log.engine.store.run_store().is_none() {
        return Ok(None);
    }
    let Some(mark) = log.read_contents().await?.mark else { return Ok(None) };
    let holders = log.engine.bounded(Verb::Inspect, log.engine.store.inspect(&log.name, Space::Locks)).await?;
    // Its holder may have released the lock since the first read.
    Ok(log.read_contents().await?.mark.filter(|now| *now == mark && !mark.is_among(&holders)))
}
