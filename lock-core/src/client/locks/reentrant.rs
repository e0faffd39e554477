//! [`Reentrant`]: the forms of `run` that work can call for a name that it holds.

use std::mem::DropGuard;
use std::pin::pin;

use super::acquisition::Acquisition;
use super::guard::Guard;
use super::guard::sealed::Held;
use super::held_lease::HeldLease;
use super::leases::HasLeases as _;
use super::level::Turn;
use super::lock::Lock;
use super::maybe_ran::MaybeRan;
use super::reentry::Reentry;
use super::rw_lock::RwLock;
use super::scoped::{conclude, run_and_release};
use super::work_output::AwaitTheWorkInsideTheClosure;
use crate::types::{Result, Share};

/// A lock for a function that needs it, and whose caller may hold it already. [`Lock::reentrant`] and
/// [`RwLock::reentrant`] return it.
///
/// ```
/// # use lock_core as leasehold;
/// async fn add_item(locks: &leasehold::Locks) -> leasehold::Result<()> {
///     locks.lock("order/7").reentrant().run(async |_guard| { /* change the order */ }).await
/// }
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
/// add_item(&locks).await?; // acquires the lock
/// locks.lock("order/7").run(async |_guard| add_item(&locks).await).await??; // uses the caller's lease
/// # Ok(()) }
/// ```
///
/// # When a call re-enters
///
/// A call re-enters if it is first polled inside work that holds its name through the same [`Locks`](crate::Locks) or a
/// clone. That is the work of any form of `run`, of `lead`, or of a job. The call then asks the store nothing, has the
/// same token and holder, and releases nothing.
///
/// Anywhere else it acquires the lock as usual: beside a plain guard, with or without `while_held`, and in any other
/// task, even one that the work has spawned, or that of an inner `run_to_completion`. If the holder awaits such a call,
/// both wait for ever. Blocking work is identified by its thread.
///
/// A writer can re-enter as a reader or a writer, and a reader only as a reader. The innermost mode counts.
///
/// # Settings
///
/// A re-entry uses its own wait limit and [`at_most`](Lock::at_most). That time counts from its turn, and ends only the
/// inner work: the enclosing work keeps the lock.
///
/// It cannot add to the lease. So it fails if it asks for `detect_abandonment`, `fixed`, or a longer `hold_at_least` or
/// `lock_delay` than the lease has. Put those on the outermost call. Its other settings, such as `ttl`, are ignored. An
/// inner `waive_hold` cancels the lease's minimum hold.
///
/// # Shutdown
///
/// A [shutdown](crate::Locks::shutdown) stops a running re-entry only by cancelling the enclosing work, so one inside
/// `run_to_completion` continues. After the grace period, a new re-entry fails at once, and a waiting one when its turn
/// comes. A lost lease always cancels a re-entry, so a function that must not be cancelled should take a guard instead.
///
/// # Concurrent re-entries
///
/// Re-entries of the same work, such as two joined futures, take turns unless both only read. None waits for the work
/// around it. Once that work or the lease has ended, the inner work is not polled again. A panic in the inner work
/// [marks the lock as abandoned](crate::LockGuard::mark_abandoned), even if the enclosing work catches it.
///
/// # Limits
///
/// - The enclosing work's own code takes no turn, so it can run beside a re-entry that it has joined.
/// - A re-entry that is no longer polled keeps its turn, or its place in the queue, until it is dropped. So after a
///   `buffered` stream of re-entries, neither a later stage nor a loop's body may re-enter. If the stalled re-entry has
///   not begun its work, a warning is logged after about one TTL.
/// - A fence is not reentrant: inner work that enters it waits for a [`Pass`](crate::Pass) that its caller holds.
/// - Two re-entries that nest two names in opposite orders deadlock, as with any mutex.
/// - A job that rayon steals while blocking work waits runs on that work's thread, and so can re-enter its locks.
/// - If a re-entry is moved to another thread, the enclosing work does not wait for a poll that is under way there. The
///   re-entry stops only at its next `.await`, which can be after the release.
/// - Async work can be re-entered only while it is polled. That excludes the destructors of cancelled work, and the
///   closure of `lead` before it returns its future. A blocking reentrant call there waits for its own lock, so pass the
///   guard instead.
#[derive(Clone, Debug)]
#[must_use = "this acquires nothing until one of its methods runs"]
pub struct Reentrant<L>(pub(crate) L);

/// # Re-entering
impl<G: Guard> Lock<G> {
    /// Returns this lock in a form that runs under the caller's lease, if the calling work already holds the name.
    /// Change any settings first. See [`Reentrant`] for the rules.
    pub fn reentrant(&self) -> Reentrant<Lock<G>> {
        Reentrant(self.clone())
    }
}

/// # Re-entering
impl<G: Guard> RwLock<G> {
    /// Returns this lock in a form that runs under the caller's lease, if the calling work already holds the name.
    /// Change any settings first. See [`Reentrant`] for the rules.
    pub fn reentrant(&self) -> Reentrant<RwLock<G>> {
        Reentrant(self.clone())
    }
}

impl<G: Guard> Reentrant<Lock<G>> {
    /// Runs `work` under the enclosing work's lease, or else like [`Lock::run`].
    ///
    /// # Errors
    ///
    /// As [`Lock::run`]. A re-entry fails with:
    ///
    /// - [`Contended`](crate::ErrorKind::Contended) if it gets no turn within the [wait limit](Lock::wait).
    /// - [`Lost`](crate::ErrorKind::Lost) if the lease or any enclosing work of this name ends first, or at its
    ///   own [maximum hold time](Lock::at_most).
    /// - [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if it would write inside work that only reads, or asks for a
    ///   [protection](Reentrant#settings) that the lease lacks.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::run`]. Dropping a re-entry drops `work` and ends its turn, and the lock stays held.
    pub fn run<F, T, M>(&self, work: F) -> impl Future<Output = Result<T>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run(self.0.clone(), |lock| lock.acquisition(Share::Lock), Box::new(work))
    }

    /// Like [`run`](Reentrant::run), with the same errors and cancel safety, but skips the work instead of waiting for
    /// the lock or for a turn.
    pub fn run_or_skip<F, T, M>(&self, work: F) -> impl Future<Output = Result<MaybeRan<T>>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run_or_skip(self.0.clone(), |lock| lock.acquisition(Share::Lock), Box::new(work))
    }

    #[cfg(feature = "blocking")]
    pub(crate) fn reentry(&self, share: Share) -> Result<Option<Reentry>> {
        Reentry::find(&self.0.acquisition(share))
    }
}

impl<G: Guard> Reentrant<RwLock<G>> {
    /// Runs `work` as a reader under the enclosing work's lease, or else like [`RwLock::run_read`]. See
    /// [`run`](Reentrant::run) for errors and cancel safety.
    pub fn run_read<F, T, M>(&self, work: F) -> impl Future<Output = Result<T>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G::Read) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run(self.0.clone(), |lock| lock.acquisition(Share::Read), Box::new(work))
    }

    /// Like [`run_read`](Reentrant::run_read), but skips the work instead of waiting for the lock or for a turn.
    pub fn run_read_or_skip<F, T, M>(&self, work: F) -> impl Future<Output = Result<MaybeRan<T>>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G::Read) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run_or_skip(self.0.clone(), |lock| lock.acquisition(Share::Read), Box::new(work))
    }

    /// Runs `work` as a writer under the enclosing work's lease, or else like [`RwLock::run_write`]. See
    /// [`run`](Reentrant::run) for errors and cancel safety.
    pub fn run_write<F, T, M>(&self, work: F) -> impl Future<Output = Result<T>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run(self.0.clone(), |lock| lock.acquisition(Share::Write), Box::new(work))
    }

    /// Like [`run_write`](Reentrant::run_write), but skips the work instead of waiting for the lock or for a turn.
    pub fn run_write_or_skip<F, T, M>(&self, work: F) -> impl Future<Output = Result<MaybeRan<T>>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run_or_skip(self.0.clone(), |lock| lock.acquisition(Share::Write), Box::new(work))
    }

    #[cfg(feature = "blocking")]
    pub(crate) fn reentry(&self, share: Share) -> Result<Option<Reentry>> {
        Reentry::find(&self.0.acquisition(share))
    }
}

/// Returns the request for a lock. The future that owns the lock calls it, because the request borrows the lock.
type RequestOf<L> = fn(&L) -> Acquisition<'_>;

async fn run<L, H: Held, T>(lock: L, request_of: RequestOf<L>, work: Box<impl AsyncFnOnce(&H) -> T>) -> Result<T> {
    let wanted = request_of(&lock);
    let Some(reentry) = Reentry::find(&wanted)? else {
        let guard = wanted.acquire::<H>().await?;
        return run_and_release(guard, work).await;
    };
    let turn = reentry.turn().await?;
    run_in_turn(&turn, work).await
}

async fn run_or_skip<L, H: Held, T>(
    lock: L,
    request_of: RequestOf<L>,
    work: Box<impl AsyncFnOnce(&H) -> T>,
) -> Result<MaybeRan<T>> {
    let wanted = request_of(&lock);
    let Some(reentry) = Reentry::find(&wanted)? else {
        let Some(guard) = wanted.try_acquire::<H>().await? else { return Ok(MaybeRan::Skipped) };
        return run_and_release(guard, work).await.map(MaybeRan::Ran);
    };
    let Some(turn) = reentry.try_turn().await? else { return Ok(MaybeRan::Skipped) };
    run_in_turn(&turn, work).await.map(MaybeRan::Ran)
}

/// The turn is borrowed, so that cancelled work runs its destructors before the next turn begins.
async fn run_in_turn<H: Held, T>(turn: &Turn<'_>, work: Box<impl AsyncFnOnce(&H) -> T>) -> Result<T> {
    let guard = H::of(turn.lease())?;
    let leases = guard.leases();
    let watched_work = pin!(async {
        // Work that is cancelled half-way must keep the abandonment mark. Otherwise the enclosing work would return, and
        // its release would remove the mark.
        let unfinished = DropGuard::new(guard.lease(), HeldLease::mark_abandoned);
        let output = (*work)(&guard).await;
        DropGuard::dismiss(unfinished);
        output
    });
    let ended = leases.run(turn.begin(), watched_work).await;
    conclude(ended, Ok(()))?.discard_if_lost()
}
