//! [`Locks`]: the locks of one store.

use std::fmt;
use std::marker::PhantomData;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use super::all_of::AllOf;
use super::any_of::AnyOf;
use super::election::Election;
use super::fenced::FencedGuard;
use super::gate::is_gate;
use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::lock::Lock;
use super::rw_lock::RwLock;
use super::semaphore::Semaphore;
use super::settings::{Settings, settings_methods};
use super::{settings, shutdown};
use crate::client::engine;
use crate::client::engine::{Engine, ErasedMove, OpenStore, Phase, StoreSlot};
use crate::contract::{BreakMode, Eviction, Finding, Listing, LockStore, can_contain_permits};
use crate::support::observe::Verb;
use crate::support::{observe, runtime};
use crate::types::sequencer::Sequencer;
use crate::types::{Error, ErrorKind, Guarantees, HeldBy, HolderInfo, LockName, Realm, Result, Space};

/// A handle to one store, from which locks are created. Clones are cheap and share the same state.
///
/// All locks of one `Locks` share a background task. It starts with the first acquire and runs as long as a
/// `Locks`, a lock or a held guard exists, even if the acquiring runtime shuts down. A program needs only
/// one `Locks` per store.
///
/// ```
/// # use lock_core as leasehold;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
/// locks.lock("nightly-report").run(async |_guard| { /* the work */ }).await
/// # }
/// ```
pub struct Locks<G: Guard = LockGuard> {
    owner: Arc<EngineHandle>,
    guard: PhantomData<fn() -> G>,
}

/// A [`Locks`] handle whose guards all carry a fencing token.
///
/// It has the methods of [`Locks`], and its locks return a [`FencedGuard`]. Get one from
/// [`Connect::for_correctness`](crate::Connect::for_correctness) or [`Locks::for_correctness`], which refuse a store
/// that could repeat a token.
///
/// ```
/// # mod leasehold {
/// #     pub use lock_core::*;
/// #     pub fn connect(url: &str) -> Connect { Registry::new().connect(url) }
/// # }
/// async fn show_token(url: &str) -> leasehold::Result<()> {
///     let locks: leasehold::FencedLocks = leasehold::connect(url).for_correctness().await?;
///     let guard = locks.lock("ledger").acquire().await?;
///     println!("send {} with each write", guard.token());
///     guard.release().await
/// }
/// ```
pub type FencedLocks = Locks<FencedGuard>;

/// A builder for [`Locks`], created by [`Locks::builder`].
#[derive(Debug)]
#[must_use = "a builder does nothing until `build` is called"]
pub struct LocksBuilder {
    pub(crate) store: Arc<dyn LockStore>,
    pub(crate) settings: Settings,
}

/// # Creating a handle
impl Locks {
    /// Creates a handle to this store with default settings. No runtime is needed.
    pub fn new(store: impl LockStore) -> Locks {
        Locks::builder(store).build()
    }

    /// Returns a builder for a handle to this store.
    pub fn builder(store: impl LockStore) -> LocksBuilder {
        Locks::builder_of(Arc::new(store))
    }

    /// Returns a handle to the same store whose guards carry a fencing token.
    ///
    /// # Errors
    ///
    /// [`TooWeak`](ErrorKind::TooWeak) if the store does not meet [`Guarantees::FOR_CORRECTNESS`]. The
    /// message lists what is missing. As [`require`](Locks::require) if the store has not connected yet.
    pub fn for_correctness(&self) -> Result<FencedLocks> {
        self.require(&Guarantees::FOR_CORRECTNESS)?;
        Ok(Locks { owner: self.owner.clone(), guard: PhantomData })
    }

    /// Returns a builder for a handle to this shared store.
    pub fn builder_of(store: Arc<dyn LockStore>) -> LocksBuilder {
        LocksBuilder { store, settings: Settings::default() }
    }

    /// The default TTL: 30 seconds.
    pub const DEFAULT_TTL: Duration = settings::DEFAULT_TTL;

    /// The default timeout for one call to the store: 5 seconds.
    pub const DEFAULT_CALL_TIMEOUT: Duration = settings::DEFAULT_CALL_TIMEOUT;
}

/// # Locks, elections and semaphores
impl<G: Guard> Locks<G> {
    /// Returns the lock with this name. The store is not contacted, and an invalid name is not reported,
    /// until the lock is acquired.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock<G> {
        Lock::new(&self.owner, name.as_ref())
    }

    /// Returns the election with this name.
    pub fn election(&self, name: impl AsRef<str>) -> Election<G> {
        Election::new(&self.owner, name.as_ref())
    }

    /// Returns the semaphore with this name and number of permits.
    pub fn semaphore(&self, name: impl AsRef<str>, permits: u32) -> Semaphore<G> {
        Semaphore::new(&self.owner, name.as_ref(), permits)
    }

    /// Returns the read-write lock with this name.
    pub fn rw_lock(&self, name: impl AsRef<str>) -> RwLock<G> {
        RwLock::new(&self.owner, name.as_ref())
    }

    /// Returns a handle that acquires all of these locks.
    pub fn all<N: AsRef<str>>(&self, names: impl IntoIterator<Item = N>) -> AllOf<G> {
        AllOf::new(names.into_iter().map(|name| self.lock(name)).collect())
    }

    /// Returns a handle that acquires any one of these locks.
    pub fn any_of<N: AsRef<str>>(&self, names: impl IntoIterator<Item = N>) -> AnyOf<G> {
        AnyOf::new(names.into_iter().map(|name| self.lock(name)).collect())
    }
}

/// # Shutting down
impl<G: Guard> Locks<G> {
    /// Lets running work finish for up to `grace`, cancels the rest, and closes the handle and its clones. Call it
    /// when a service stops, on leaders and standbys alike.
    ///
    /// 1. Campaigns and schedules end, and [`shutting_down`](Locks::shutting_down) completes. New and queued callers
    ///    fail with [`Closed`](ErrorKind::Closed). Running work can still take locks: that is code inside `run`,
    ///    `lead`, a job or `while_held`, and a task that has acquired a guard of another name. The `repeat` of a job or an
    ///    election returns `Ok` after its current work.
    /// 2. It waits until no guard is left and the store has confirmed their releases, and for the writes of
    ///    [`Fence::write_to_completion`](crate::Fence::write_to_completion).
    /// 3. After `grace`, the remaining guards report the loss [`ShutDown`](crate::LossReason::ShutDown). That cancels
    ///    the work of `run`, `lead`, `repeat` and `while_held`, and makes `check` fail. A job's run is cancelled too, and
    ///    recorded as failed.
    /// 4. It waits up to one call timeout for the remaining releases, and closes the store.
    ///
    /// A task that the work spawns gets `Closed`. To let it take locks, run it inside `while_held` of the guard. A request
    /// that is between two locks gets `Closed` for the second, so let your server finish its requests before this call.
    ///
    /// It returns within `grace` plus two call timeouts, even if the store is unreachable. It never takes a lock
    /// from its guard: [`Lock::run_to_completion`], a thread and a guard that is not dropped keep theirs until they
    /// end. If they outlast this call, it logs a warning. If held guards must stay valid, use [`close`](Locks::close).
    ///
    /// If it is called several times, the grace period that ends first applies. Work that awaits it under a lock waits
    /// for itself until the grace period ends, so spawn the call there.
    ///
    /// A call that the shutdown ends returns `Ok`, or an error for which [`Error::is_shutdown`] is true:
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # use std::time::Duration;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// async fn schedule(locks: leasehold::Locks) {
    ///     while !locks.is_shutting_down() {
    ///         tokio::time::sleep(Duration::from_millis(10)).await; // one step
    ///     }
    /// }
    ///
    /// let shared = locks.clone();
    /// let lead = locks.election("scheduler").lead("10.0.0.7", move |_| schedule(shared.clone()));
    /// let mut leader = tokio::spawn(lead);
    /// # let sigterm = async {};
    /// tokio::select! {
    ///     ended = &mut leader => panic!("no longer a candidate: {ended:?}"),
    ///     () = sigterm => locks.shutdown(Duration::from_secs(10)).await,
    /// }
    /// match leader.await? {
    ///     Err(error) if !error.is_shutdown() => Err(error.into()),
    ///     _ => Ok(()),
    /// }
    /// # }
    /// ```
    ///
    /// # When a runtime ends without it
    ///
    /// A program that simply returns from `#[tokio::main]` also releases its locks and leaves their queues, even after `?`
    /// or a panic. Tokio drops all unfinished tasks, which kills their `kill_on_drop` children. Their releases start
    /// together when the last task is gone, or after 2 s if a blocked worker or a destructor delays that. The runtime's end
    /// then waits for one attempt at each release, so give `shutdown_timeout` more than 2 s. A runtime without timers
    /// cannot keep that order, so build yours with `enable_all`.
    ///
    /// Guards that `main` owns, or the tasks of its `JoinSet`, are dropped before the runtime ends. A child process in a
    /// separate task can outlive such a lock, so start the child inside the work that holds it.
    ///
    /// The wait for the releases is usually one round trip. After 2 s, the runtime ends anyway, and the remaining locks stay
    /// held until they expire. A program that builds a runtime for each call pays that round trip whenever it drops a guard.
    /// On a `current_thread` runtime, `shutdown_background` and `shutdown_timeout` wait too.
    ///
    /// You still need `shutdown` in these cases:
    ///
    /// - Unfinished work should get time to finish.
    /// - You hold many locks with `detect_abandonment`, whose releases take several round trips each.
    /// - You call [`std::process::exit`], which skips the runtime's end.
    /// - You use another executor or the blocking API, or drop a guard after `block_on` or on your own thread. No runtime
    ///   waits for that release.
    /// - A release should be retried during an outage. Unless there is a minimum hold, `run` and `lead` wait only for the
    ///   first attempt.
    /// - You gave leasehold your own Redis, etcd or Kubernetes client. It stops with its runtime, so the lock would stay
    ///   held. An etcd client also delays the exit by 2 s.
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the shutdown continues in the background if it is dropped.
    pub async fn shutdown(&self, grace: Duration) {
        shutdown::shut_down(&self.owner, grace).await;
    }

    /// Returns true once [`shutdown`](Locks::shutdown) has begun. Check it between the
    /// steps of long work.
    pub fn is_shutting_down(&self) -> bool {
        self.engine().lifecycle.has_reached(Phase::Draining)
    }

    /// Waits until [`shutdown`](Locks::shutdown) has begun. The future owns its data and
    /// can be spawned.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub fn shutting_down(&self) -> impl Future<Output = ()> + Send + 'static + use<G> {
        let lifecycle = self.engine().lifecycle.clone();
        async move { lifecycle.reached(Phase::Draining).await }
    }

    /// Closes this handle without a grace period. Prefer [`shutdown`](Locks::shutdown), which treats all work alike
    /// and returns in bounded time.
    ///
    /// It rejects new acquisitions, ends pending ones with [`Closed`](ErrorKind::Closed), and makes
    /// [`Election::lead`] cancel its work and resign. A leader whose future is not polled for half a second is resigned
    /// before its work is dropped, and that work never continues. It then waits until queue entries and dropped guards
    /// are released, which takes at most one TTL if the store is unreachable. Other guards stay held and are still
    /// renewed.
    ///
    /// It counts as a shutdown for [`is_shutting_down`](Locks::is_shutting_down),
    /// [`shutting_down`](Locks::shutting_down) and [`Error::is_shutdown`].
    ///
    /// It also waits for the work of [`Lock::run_to_completion`] and [`Job::repeat`](crate::Job::repeat), so that work
    /// must not call it. If the runtime of such work has shut down, its lock expires within one TTL.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, new acquisitions are still rejected.
    pub async fn close(&self) {
        runtime::on_any_runtime(self.owner.close()).await;
    }
}

/// Returns true if the release of one of this handle's leases is pending, or has been given up.
pub fn has_unconfirmed_release(locks: &Locks) -> bool {
    locks.engine().has_unconfirmed_release()
}

/// # Inspecting locks
impl<G: Guard> Locks<G> {
    /// Returns the holders of the named lock, or an empty list if it is free. For a semaphore, use
    /// [`inspect_in`](Locks::inspect_in).
    ///
    /// # Errors
    ///
    /// [`InvalidName`](ErrorKind::InvalidName), [`Unavailable`](ErrorKind::Unavailable),
    /// [`TimedOut`](ErrorKind::TimedOut), [`Denied`](ErrorKind::Denied) or
    /// [`Protocol`](ErrorKind::Protocol).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn inspect(&self, name: impl AsRef<str>) -> Result<Vec<HeldBy>> {
        self.inspect_in(Space::Locks, name).await
    }

    /// Returns up to `limit` held locks and their holders, in byte order of their names, starting after
    /// `after`. A page with fewer than `limit` locks is the last one.
    ///
    /// Prefer [`list_all`](Locks::list_all), because most stores read all their names for each page.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn list(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let engine = self.engine();
        engine.connected().await?;
        let mut page = engine.scan(Verb::List, engine.store.list(Space::Locks, after, limit)).await?;
        for (_, holders) in &mut page {
            *holders = holders.drain(..).map(HeldBy::with_token_of_share).collect();
        }
        Ok(page)
    }

    /// Returns all held locks and semaphores with their holders, and the names that have run records, in one pass
    /// over the store. The call timeout applies to each request, and not to the whole call.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect). It never returns a partial listing.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn list_all(&self) -> Result<Listing> {
        let engine = self.engine();
        engine.connected().await?;
        let mut listing = engine.within(Duration::MAX, Verb::List, engine.store.list_all(engine.call_timeout)).await?;
        listing.permits.retain(|(name, _)| !is_gate(name));
        listing.hide_overflow_records();
        for (_, holders) in listing.locks.iter_mut().chain(&mut listing.permits) {
            *holders = holders.drain(..).map(HeldBy::with_token_of_share).collect();
        }
        Ok(listing)
    }

    /// Asks the store whether the sequencer's lease is still held, with the same token and in the same mode.
    /// The answer can be stale by the time it arrives; only a [`Fence`](crate::Fence) excludes later holders for the duration of a write.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`Fenced`](ErrorKind::Fenced) for a token from another realm.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn check(&self, sequencer: &Sequencer) -> Result<bool> {
        self.engine().connected().await?;
        let realm = self.realm();
        let token = sequencer.token();
        for space in [Space::Locks, Space::Permits] {
            let holders = self.inspect_in(space, sequencer.name()).await?;
            if holders.iter().any(|held| is_lease_of(sequencer, held, &realm)) {
                return Ok(true);
            }
        }
        // The realm is checked last. During a move, a current holder can have a token of only the second realm.
        if token.in_realm(&realm).is_none() {
            let text = format!("token {token} does not belong to this store's realm, {realm}");
            return Err(Error::refused(ErrorKind::Fenced, text));
        }
        Ok(false)
    }

    /// Like [`inspect`](Locks::inspect), in the given namespace. Semaphores have a separate namespace, which
    /// is empty if the store does not support them.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn inspect_in(&self, space: Space, name: impl AsRef<str>) -> Result<Vec<HeldBy>> {
        let name = LockName::new(name)?;
        if !self.has(space).await? {
            return Ok(Vec::new());
        }
        let holders = self.engine().bounded(Verb::Inspect, self.engine().store.inspect(&name, space)).await?;
        Ok(holders.into_iter().map(HeldBy::with_token_of_share).collect())
    }

    /// Returns the waiters in the store's queue for this name, in queue order, each marked as
    /// [`waiting`](HeldBy::waiting). Always empty for a store without a queue.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`Denied`](ErrorKind::Denied) if this user may not read the queue.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn waiters_in(&self, space: Space, name: impl AsRef<str>) -> Result<Vec<HeldBy>> {
        let name = LockName::new(name)?;
        if !self.has(space).await? {
            return Ok(Vec::new());
        }
        let waiters = self.engine().bounded(Verb::Inspect, self.engine().store.waiters(&name, space)).await?;
        Ok(waiters.into_iter().map(|by| HeldBy { waiting: true, ..by }).collect())
    }

    /// True if the store has names in this space.
    async fn has(&self, space: Space) -> Result<bool> {
        self.engine().connected().await?;
        Ok(space == Space::Locks || can_contain_permits(&*self.engine().store))
    }
}

/// # The store and its guarantees
impl<G: Guard> Locks<G> {
    /// Returns the guarantees of the store as it is configured. A
    /// [deferred](crate::Connect::defer_if_unavailable) store has none until it connects.
    pub fn guarantees(&self) -> Guarantees {
        self.engine().store.guarantees()
    }

    /// Checks that the store provides at least these guarantees.
    ///
    /// # Errors
    ///
    /// [`TooWeak`](ErrorKind::TooWeak), with a message that lists what is missing. Until a
    /// [deferred](crate::Connect::defer_if_unavailable) store connects, [`Unavailable`](ErrorKind::Unavailable), or the
    /// error with which it was refused.
    pub fn require(&self, least: &Guarantees) -> Result<()> {
        self.owner.require(least)
    }

    /// Returns a handle to the same store whose guards need not carry a fencing token.
    pub fn unfenced(&self) -> Locks {
        Locks { owner: self.owner.clone(), guard: PhantomData }
    }

    /// Returns the realm of the store's tokens.
    pub fn realm(&self) -> Realm {
        self.engine().store.realm()
    }
}

/// # Operator actions
impl<G: Guard> Locks<G> {
    /// Checks the store's servers, settings and data, and returns a [`Finding`] for each check, including
    /// those that pass. An unresponsive server is reported as a finding. Each store's documentation lists
    /// its codes.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let findings = locks.diagnose().await?;
    /// findings.iter().for_each(|finding| println!("{finding}"));
    /// let worst = findings.iter().map(|finding| finding.severity).max();
    /// # assert_eq!(worst, Some(leasehold::Severity::Info));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect), if no server responds in time. A store that needs many round trips applies its
    /// own timeouts to each of them, instead of the call timeout to all.
    ///
    /// # Cancel safety
    ///
    /// No lock is changed. At most, an empty session is left to expire.
    pub async fn diagnose(&self) -> Result<Vec<Finding>> {
        let engine = self.engine();
        engine.connected().await?;
        let limit = if engine.store.hints().bounds_diagnosis { Duration::MAX } else { engine.call_timeout };
        engine.within(limit, Verb::Diagnose, engine.store.diagnose()).await
    }

    /// Evicts the holder `seen` and no other. Returns `None` if it no longer holds the lock. The evicted
    /// guard learns of the loss at its next renewal. This is an operator action; see [`BreakMode`] for when
    /// the lock becomes free.
    ///
    /// If `seen` is a waiter from [`waiters_in`](Locks::waiters_in), it is removed from the queue, and its acquire
    /// fails with [`Contended`](ErrorKind::Contended). No token is consumed, and `how` is ignored. Returns `None` if
    /// it no longer waits; a lease that it has got since is left alone.
    ///
    /// After [`BreakMode::Now`], a delayed copy of a live holder's request can block the name again, until one TTL after
    /// that holder's release. Break the lock again then.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock may or may not have been broken. Retrying is safe.
    pub async fn break_lock(&self, name: impl AsRef<str>, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        let name = LockName::new(name)?;
        let engine = self.engine();
        engine.connected().await?;
        let broken = engine.bounded(Verb::Break, engine.store.break_lock(&name, seen, how)).await?;
        let Some(mut eviction) = broken else { return Ok(None) };
        if seen.waiting {
            tracing::info!(%name, by = %seen, "waiter evicted");
            eviction.evicted.waiting = true;
        } else {
            observe::broken(&engine.meter, &name, seen);
        }
        Ok(Some(eviction))
    }

    /// Starts a new realm. Operators call this after restoring the store from a backup. Fences reject the
    /// new tokens until they adopt the new realm.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`InvalidConfig`](ErrorKind::InvalidConfig) if the server determines
    /// the realm.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, it may or may not have taken effect.
    pub async fn new_realm(&self) -> Result<Realm> {
        self.engine().connected().await?;
        self.engine().scan(Verb::NewRealm, self.engine().store.new_realm()).await
    }
}

impl<G: Guard> Locks<G> {
    /// Creates a handle. The caller has checked that the store's guarantees suffice for `G`.
    pub(crate) fn of(store: Arc<dyn LockStore>, settings: Settings) -> Locks<G> {
        let moving = settings.moving.clone();
        Locks::of_slot(StoreSlot::Open(OpenStore { store, moving }), settings)
    }

    /// Like [`of`](Locks::of), for a store that may connect later.
    pub(crate) fn of_slot(store: StoreSlot, settings: Settings) -> Locks<G> {
        let mut info = HolderInfo::of_this_process(&settings.holder_text);
        if settings.omits_pid {
            info.pid = 0;
        }
        let call_timeout = settings.call_timeout.unwrap_or(Locks::DEFAULT_CALL_TIMEOUT);
        let engine = engine::new(store, settings.clock, call_timeout, info);
        let owner = EngineHandle::new(engine, settings.defaults, settings.alternatives);
        Locks { owner: Arc::new(owner), guard: PhantomData }
    }

    pub(crate) fn moving(&self) -> Option<&ErasedMove> {
        self.engine().store.moving()
    }

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        self.owner.engine()
    }
}

impl LocksBuilder {
    settings_methods!();

    /// Builds the handle. No runtime is needed.
    pub fn build(self) -> Locks {
        Locks::of(self.store, self.settings)
    }
}

/// Returns true if `held`, which a store of this realm has reported, is the lease that the sequencer describes.
fn is_lease_of(sequencer: &Sequencer, held: &HeldBy, realm: &Realm) -> bool {
    // A vacant entry only blocks the name, even if it still shows its last holder.
    if held.vacant || held.holder != Some(sequencer.holder()) {
        return false;
    }

    // A downgrade keeps the holder and the token's number, so only the mode shows that it may no longer write.
    let token = sequencer.token();
    let is_held_shared = !held.share.is_exclusive();
    if is_held_shared != token.is_shared() {
        return false;
    }

    // A holder also keeps its ID when it acquires again, so the tokens must match too.
    let Some(held_token) = &held.token else {
        // The store shows no token for this lease, which leaves only the realm to compare.
        return token.in_realm(realm).is_some();
    };
    // During a move, a token has a part from each store. One equal part identifies the lease.
    held_token.in_each_store().any(|part| token.in_realm(part.realm()) == Some(part))
}

impl From<FencedLocks> for Locks {
    fn from(locks: FencedLocks) -> Locks {
        locks.unfenced()
    }
}

// A caller's panic cannot leave the shared state half changed: no caller's code runs under its locks.
impl<G: Guard> UnwindSafe for Locks<G> {}
impl<G: Guard> RefUnwindSafe for Locks<G> {}

impl<G: Guard> Clone for Locks<G> {
    fn clone(&self) -> Self {
        Locks { owner: self.owner.clone(), guard: PhantomData }
    }
}

impl<G: Guard> fmt::Debug for Locks<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks").field("store", &self.engine().store).finish_non_exhaustive()
    }
}
