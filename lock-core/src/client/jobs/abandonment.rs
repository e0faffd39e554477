//! Telling the next holder that the previous one ended without a release.
//!
//! A holder replaces the stored mark with its own before its work begins, and removes that before its release. A mark
//! whose holder does not have the lock therefore shows an abandoned lock. A holder whose work fails or never begins
//! puts the previous mark back, or leaves its own in that place, so that a report ends only when some work has succeeded.
//!
//! A job whose future is dropped just before or after its work keeps its mark too, although nothing is half done.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use super::records::format::{Contents, Mark};
use super::records::log::RunLog;
use super::records::record;
use crate::client::engine::{Engine, WaitLimit};
use crate::client::locks::options::HasOptions as _;
use crate::client::locks::{Guard, HeldLease, Lock, Locks, Marked};
use crate::contract::StoreCall;
use crate::types::sync::locked;
use crate::types::{HeldBy, Holder, LockName, Moment, Result};

/// How long one attempt to release retries the removal of the mark.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(1);

/// # Detecting a dead holder
impl<G: Guard> Lock<G> {
    /// Makes the guard [report](crate::LockGuard::abandoned_by) a previous holder that ended without a release, so
    /// that the work can repair half-changed data first.
    ///
    /// The acquire stores a mark before it returns, and only a release removes it: a call of
    /// [`release`](crate::LockGuard::release), or work that returns from a form of [`run`](Lock::run). The mark stays if
    /// the guard is dropped, the work is cancelled or panics, the lease is lost, or the process dies.
    ///
    /// Work that returns an error from `run` has ended too. To keep the mark then, call
    /// [`mark_abandoned`](crate::LockGuard::mark_abandoned). After [`waive_hold`](crate::LockGuard::waive_hold), which
    /// says that the work failed, a release gives the next holder the same report as this one. A [job](crate::Job)
    /// sees the error, so a failed run that got a report always leaves one for the next.
    ///
    /// Only locks with this option write or read marks. A report can be needless or repeated, if the store applies a
    /// mark's write late.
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
        self.options_mut().write_mark =
            Some(|lease, limit, started| Box::pin(write_mark(lease, PreviousMark::Replace, limit, started)));
        self
    }
}

/// Like [`Lock::detect_abandonment`], for a caller that does no work after a report. Its guard then leaves the previous
/// mark in place, where an operator can clear it at any time.
pub fn keep_previous_mark<G: Guard>(mut lock: Lock<G>) -> Lock<G> {
    lock.options_mut().write_mark =
        Some(|lease, limit, started| Box::pin(write_mark(lease, PreviousMark::Keep, limit, started)));
    lock
}

/// What a holder does with the mark of an earlier one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PreviousMark {
    Replace,
    Keep,
}

/// One holder's marks, shared between its acquire and its release.
struct Marker {
    log: RunLog,
    holder: Holder,
    marks: Mutex<Marks>,
}

#[derive(Default)]
struct Marks {
    /// The mark that this holder found.
    previous: Option<Mark>,
    /// The mark of the latest attempt to write one.
    own: Option<Mark>,
}

impl Marker {
    fn is_stored_in(&self, contents: &Contents) -> bool {
        contents.mark.as_ref().is_some_and(|mark| mark.holder == self.holder)
    }

    /// Notes the previous mark, and replaces it with `mark` if the treatment allows that.
    fn place(&self, contents: &mut Contents, mut mark: Mark, treatment: PreviousMark) {
        let mut marks = locked(&self.marks);
        // After a lost reply, a retry finds this holder's mark. After a refused write, the previous one may be cleared.
        let is_own = marks.own.is_some() && self.is_stored_in(contents);
        if !is_own {
            marks.previous.clone_from(&contents.mark);
            if treatment == PreviousMark::Keep && contents.mark.is_some() {
                return;
            }
        }
        match &contents.mark {
            // This is a retry, which has found the mark of an unconfirmed write. An unchanged text would not be
            // written, and the retries would end without any confirmed write. So `rewrites` changes it.
            //
            // The time must stay. During a move, the first attempt may reach only one store, and the retry only the
            // other. A move identifies a mark by its holder and time, so it would take two times for two marks.
            Some(stored) if is_own => {
                mark.written_ms = stored.written_ms;
                mark.rewrites = stored.rewrites.wrapping_add(1);
            }
            Some(stored) => mark.written_ms = mark.written_ms.max(stored.written_ms.wrapping_add(1)),
            None => {}
        }
        marks.own = Some(mark.clone());
        contents.mark = Some(mark);
    }

    fn previous(&self) -> Option<Mark> {
        locked(&self.marks).previous.clone()
    }

    /// Returns a call that replaces this holder's mark, unless another holder has done so.
    fn replace_own(self: Arc<Self>, replacement: Option<Mark>) -> StoreCall<()> {
        if locked(&self.marks).own.is_none() {
            return Box::pin(async { Ok(()) });
        }
        Box::pin(async move {
            let change = |contents: &mut Contents| {
                if self.is_stored_in(contents) {
                    contents.mark.clone_from(&replacement);
                }
            };
            self.log.update_contents(None, REMOVAL_TIMEOUT, change).await
        })
    }
}

async fn write_mark(
    mut lease: HeldLease,
    treatment: PreviousMark,
    limit: WaitLimit,
    started: Moment,
) -> Result<HeldLease> {
    let log = RunLog { engine: lease.engine().clone(), name: lease.claim().name().clone() };
    let holder = lease.claim().holder();
    let marker = Arc::new(Marker { log, holder, marks: Mutex::default() });
    let remove = {
        let marker = marker.clone();
        move |restores_previous: bool| {
            let replacement = if restores_previous { marker.previous() } else { None };
            marker.clone().replace_own(replacement)
        }
    };
    let marked = Arc::new(Marked::new(remove));
    // Set before the write, so that dropping this future undoes it.
    lease.marked = Some(marked.clone());

    let written_ms = record::unix_millis(marker.log.engine.clock.wall_time());
    let info = lease.claim().info().clone();
    let mark = Mark { holder, info, token: lease.token().cloned(), written_ms, rewrites: 0 };
    let engine = &marker.log.engine;
    let first_read = OnceLock::<Moment>::new();
    let change = |contents: &mut Contents| {
        first_read.get_or_init(|| engine.clock.now());
        marker.place(contents, mark.clone(), treatment);
    };
    tokio::select! {
        biased;
        updated = marker.log.update_contents(Some(lease.validity()), lease.validity().ttl(), change) => updated?,
        () = mark_overdue(engine, limit, started, &first_read) => {
            return Err(engine.no_answer(&format!("writing the abandonment mark of \"{}\"", marker.log.name)));
        }
    }
    // The write may have outlasted the lease.
    lease.validity().require()?;
    if let Some(previous) = marker.previous() {
        marked.abandoned_by.get_or_init(|| previous.held_by());
    }
    Ok(lease)
}

/// Completes one call timeout after the rest of the wait, or after the first read if that is later.
async fn mark_overdue(engine: &Engine, limit: WaitLimit, started: Moment, first_read: &OnceLock<Moment>) {
    let WaitLimit::For(limit) = limit else { return std::future::pending().await };
    let wait_ends = started.after(limit).max(engine.clock.now());
    engine.clock.sleep_until(wait_ends.after(engine.call_timeout)).await;
    // The write needs its own timeout, or a slow store could never grant a free lock.
    if let Some(&read) = first_read.get() {
        engine.clock.sleep_until(read.after(engine.call_timeout)).await;
    }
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
        let log = self.run_log(LockName::new(name)?);
        let mark = abandoned_mark(&log).await?;
        Ok(mark.map(Mark::held_by))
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
            if contents.mark.as_ref() == Some(&seen) {
                contents.mark = None;
            }
            // A holder that has replaced the mark puts it back if its work fails.
            contents.mark.is_none()
        };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await
    }
}

async fn abandoned_mark(log: &RunLog) -> Result<Option<Mark>> {
    log.engine.connected().await?;
    if log.engine.store.run_store().is_none() {
        return Ok(None);
    }
    let Some(mark) = log.read_contents().await?.mark else { return Ok(None) };
    let holders = log.holders().await?;
    // Its holder may have released the lock since the first read.
    let is_still_stored = log.read_contents().await?.mark.as_ref() == Some(&mark);
    if is_still_stored && !mark.is_among(&holders) { Ok(Some(mark)) } else { Ok(None) }
}
