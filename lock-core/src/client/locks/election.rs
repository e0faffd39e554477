//! [`Election`] and its guard, [`Leader`].

use std::fmt;
use std::future::poll_fn;
use std::ops::Deref;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::acquisition::Acquisition;
use super::candidates::Candidate;
use super::description::description;
use super::fenced::FencedGuard;
use super::guard::sealed::Held;
use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::held_lease::HeldLease;
use super::level::Levels;
use super::observer::{Observer, leader_of};
use super::options::option_methods;
use super::scoped::SharedGuard;
use super::work_output::AwaitTheWorkInsideTheClosure;
use crate::client::engine::{Lifecycle, Phase, ReleaseWait};
use crate::support::runtime;
use crate::types::error::WorkState;
use crate::types::sequencer::Sequencer;
use crate::types::{Error, ErrorKind, FencingToken, HeldBy, LockName, Offer, Result, Share};

description! {
    /// A leader election, for a role that one replica has while the others stand by.
    ///
    /// One candidate for a name becomes the leader and publishes a value, such as its
    /// address. Creating an `Election` acquires nothing. A value may have up to 16 MiB, but etcd, ZooKeeper and
    /// Consul by default refuse more than about 0.5 to 1.5 MiB.
    ///
    /// The leader holds the [`Lock`](crate::Lock) of the same name, so the two exclude each other and the
    /// usual lease limits apply. In particular, a paused leader can briefly act after it has been replaced,
    /// so its writes should carry its [epoch](Leader::epoch).
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let election = locks.election("scheduler");
    /// let mut seen = election.observe().await?;
    ///
    /// let leader = election.campaign("10.0.0.7:8080").await?;
    /// seen.changed().await.expect("it is still observed");
    /// let value = seen.borrow().as_ref().and_then(|by| by.value.clone());
    /// assert_eq!(value.as_deref(), Some(&b"10.0.0.7:8080"[..]));
    /// leader.resign().await
    /// # }
    /// ```
    ///
    /// The store must support [`Publish`](crate::Offer::Publish).
    Election
}

/// How long [`Election::repeat`] stays out of the election after a term. A healthy standby can take over meanwhile, and
/// work that fails at once does not keep the store busy.
const PAUSE_AFTER_TERM: Duration = Duration::from_secs(1);

/// How one term of a leader ended.
enum TermEnd<T> {
    /// Leadership was lost, so the caller campaigns again.
    Lost,
    /// The work returned or the handle was closed, so the caller resigns and returns this.
    Final(Result<T>),
}

/// # Leading
impl<G: Guard> Election<G> {
    pub(crate) fn new(owner: &Arc<EngineHandle>, name: &str) -> Election<G> {
        // Candidates normally wait for as long as there is a leader, so the default wait limit does not apply.
        let mut election = Election::describe(owner, LockName::new(name), Share::Lock).class("election");
        election.options.ignore_default_wait();
        election
    }

    /// Runs `work` each time this caller is elected, until the handle is shut down. Use it for a role that must always
    /// have a leader.
    ///
    /// When `work` returns, this logs its error as a warning, resigns, pauses for a second and campaigns again. Losses,
    /// outages and shutdowns are handled as by [`lead`](Election::lead), but a shutdown returns `Ok`. The future does not
    /// borrow `self`, so it can be spawned.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// # async fn relay_outbox() -> std::io::Result<()> { Ok(()) }
    /// # async fn serve_until_stopped() {}
    /// let relay = locks.election("outbox").repeat("10.0.0.7", |_leader| relay_outbox());
    /// let service = async {
    ///     serve_until_stopped().await;
    ///     locks.shutdown(std::time::Duration::from_secs(20)).await;
    ///     Ok(())
    /// };
    /// // If the campaign fails, the service ends too, so that its supervisor restarts it.
    /// tokio::try_join!(relay, service)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`campaign`](Election::campaign), if the error is not retryable or the [`wait`](Election::wait) limit is
    /// reached.
    ///
    /// # Panics
    ///
    /// A panic of `work` resigns and ends the loop, so await a spawned `repeat` while it runs.
    ///
    /// # Cancel safety
    ///
    /// As [`lead`](Election::lead).
    pub fn repeat<V, F, W, E>(&self, value: V, work: F) -> impl Future<Output = Result<()>> + use<G, V, F, W, E>
    where
        V: AsRef<[u8]>,
        F: FnMut(Arc<Leader<G>>) -> W,
        W: Future<Output = Result<(), E>>,
        E: fmt::Display,
    {
        let election = self.clone();
        let value = value.as_ref().to_vec();
        let mut work = Box::new(work);
        async move {
            loop {
                let term = |leader: Arc<Leader<G>>| {
                    let name = leader.lease().claim().name().clone();
                    // Boxed, because the block would store it twice. With `map` instead, the compiler could not prove
                    // that work which returns a boxed error is `Send`.
                    let working = Box::pin(work(leader));
                    async move { log_failed_work(&name, working.await) }
                };
                let led = election.lead_owned(value.clone(), term).await;
                match election.pause_after(led).await {
                    Ok(()) => {}
                    Err(error) if error.is_shutdown() => return Ok(()),
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// Pauses `repeat` after a call of `lead`. Fails with the error that ends the loop.
    pub(crate) async fn pause_after(&self, led: Result<()>) -> Result<()> {
        if let Err(error) = led {
            if error.kind() != ErrorKind::Lost {
                return Err(error);
            }
            tracing::warn!(%error, "leadership was lost before the resignation");
        }
        let pause = async {
            tokio::time::sleep(PAUSE_AFTER_TERM).await;
            Ok(())
        };
        runtime::on_any_runtime(self.lifecycle().while_open(pause)).await
    }

    /// Runs `work` each time this caller is elected. When `work` completes while the caller is still the
    /// leader, resigns and returns its output. If leadership is lost, `work` is dropped at its current await
    /// point and the caller campaigns again. Store outages are waited out, up to the election's own
    /// [`wait`](Election::wait) limit. A refusal of access is retried for 30 seconds if the handle has had access.
    ///
    /// [`Locks::shutdown`](crate::Locks::shutdown) ends a standby at once, and gives a leader's work a grace period in
    /// which to [notice](crate::Locks::shutting_down) and return. [`Locks::close`](crate::Locks::close) drops `work`
    /// without one. Both resign, so that a standby takes over immediately.
    ///
    /// An error of `work` is its output, and so ends the candidacy. [`repeat`](Election::repeat) campaigns again instead.
    ///
    /// `work` is called once per term, so it must clone whatever its future takes ownership of. The returned future does
    /// not borrow `self`, so it fits `tokio::spawn` and `select!`.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let election = locks.election("scheduler");
    /// let jobs = election.lead("10.0.0.7", |leader| async move {
    ///     leader.proclaim("10.0.0.7: 3 jobs").await.map(|()| 3)
    /// });
    /// assert_eq!(jobs.await??, 3);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`campaign`](Election::campaign), if the error is not retryable or the [`wait`](Election::wait)
    /// limit is reached; [`Closed`](ErrorKind::Closed) if the handle was closed or shut down before the work
    /// returned; [`Lost`](ErrorKind::Lost) if the work [finished](Error::work_finished), but the resignation showed that
    /// the store no longer had the lease.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops `work` and resigns in the background. As with [`Lock::run`](crate::Lock::run),
    /// that does not stop blocking work, tasks, processes or requests that `work` has started.
    pub fn lead<V, F, W, M>(&self, value: V, work: F) -> impl Future<Output = Result<W::Output>> + use<G, V, F, W, M>
    where
        V: AsRef<[u8]>,
        F: FnMut(Arc<Leader<G>>) -> W,
        W: Future,
        W::Output: AwaitTheWorkInsideTheClosure<M>,
    {
        self.lead_owned(value, work)
    }

    /// The same as [`lead`](Election::lead).
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// # async fn schedule() { std::future::pending().await }
    /// # let stop = async {};
    /// let mut leader = tokio::spawn(locks.election("scheduler").lead_owned("10.0.0.7", |_leader| schedule()));
    /// tokio::select! {
    ///     ended = &mut leader => panic!("no longer a candidate: {ended:?}"),
    ///     () = stop => locks.shutdown(std::time::Duration::from_secs(1)).await,
    /// }
    /// assert!(leader.await.unwrap().unwrap_err().is_shutdown());
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`lead`](Election::lead).
    ///
    /// # Cancel safety
    ///
    /// As [`lead`](Election::lead).
    pub fn lead_owned<V, F, W, M>(
        &self,
        value: V,
        work: F,
    ) -> impl Future<Output = Result<W::Output>> + use<G, V, F, W, M>
    where
        V: AsRef<[u8]>,
        F: FnMut(Arc<Leader<G>>) -> W,
        W: Future,
        W::Output: AwaitTheWorkInsideTheClosure<M>,
    {
        let election = self.clone();
        let value = value.as_ref().to_vec();
        let mut work = Box::new(work);
        async move {
            // Makes `close` wait for the resignation.
            let candidate = election.owner.candidates().enter();
            loop {
                let term = SharedGuard::new(election.win(&candidate, &value).await?);
                let ended = election.serve(&candidate, &term.0, pin!(work(term.0.clone()))).await;
                if let TermEnd::Final(result) = ended {
                    let resigned = term.0.lease().release_in_place(ReleaseWait::FirstAttempt).await;
                    return output_unless_lost(result?, resigned);
                }
            }
        }
    }

    /// Like [`lead`](Election::lead), for an async closure, which can change captured state.
    ///
    /// In a spawned task, write `async move |leader|`. The compiler cannot prove that the future of a borrowing
    /// closure is `Send`, and reports that the "implementation of `Send` is not general enough".
    ///
    /// # Errors
    ///
    /// As [`lead`](Election::lead).
    ///
    /// # Cancel safety
    ///
    /// As [`lead`](Election::lead).
    pub fn lead_with<V, F, T, M>(&self, value: V, work: F) -> impl Future<Output = Result<T>> + use<G, V, F, T, M>
    where
        V: AsRef<[u8]>,
        F: AsyncFnMut(&Leader<G>) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        let election = self.clone();
        let value = value.as_ref().to_vec();
        let mut work = Box::new(work);
        async move {
            let candidate = election.owner.candidates().enter();
            loop {
                let term = SharedGuard::new(election.win(&candidate, &value).await?);
                let ended = election.serve(&candidate, &term.0, pin!((*work)(&term.0))).await;
                if let TermEnd::Final(result) = ended {
                    let resigned = term.0.lease().release_in_place(ReleaseWait::FirstAttempt).await;
                    return output_unless_lost(result?, resigned);
                }
            }
        }
    }

    /// Campaigns through outages, in a way that the handle can withdraw even if this future is no longer polled.
    async fn win(&self, candidate: &Candidate<'_>, value: &[u8]) -> Result<Leader<G>> {
        let election = self.clone();
        let value = value.to_vec();
        let campaign = Box::pin(async move { election.campaign_through_outages(&value).await.map(Held::into_lease) });
        let lease = self.lifecycle().while_open(candidate.campaign(campaign)).await?;
        Leader::of(lease)
    }

    /// Polls `work` for one term, or until the handle is closed.
    async fn serve<W: Future>(
        &self,
        candidate: &Candidate<'_>,
        leader: &Arc<Leader<G>>,
        mut work: Pin<&mut W>,
    ) -> TermEnd<W::Output> {
        let validity = leader.lease().validity();
        let levels = Levels::outermost(&[leader.lease()]);
        let work = poll_fn(|context| levels.enter(|| work.as_mut().poll(context)));
        let term = pin!(validity.while_held(work));
        tokio::select! {
            biased;
            ended = candidate.serve(leader.clone(), term) => {
                if let Ok(output) = ended {
                    return TermEnd::Final(Ok(output));
                }
            }
            () = self.lifecycle().reached(Phase::Closed) => {}
        }
        // Check again, because closing also ends the lease, which the term reports as a loss.
        if !self.lifecycle().has_reached(Phase::Closed) {
            return TermEnd::Lost;
        }
        let text = format!("resigned from {:?} because the lock handle was closed", validity.name().as_str());
        let error = Error::refused(ErrorKind::Closed, text).with_work(WorkState::Cancelled);
        TermEnd::Final(Err(error))
    }

    fn lifecycle(&self) -> &Arc<Lifecycle> {
        &self.owner.engine().lifecycle
    }
}

/// The result of `lead` for work that has finished. The resignation may be the first call to show a loss.
pub(crate) fn output_unless_lost<T>(output: T, resigned: Result<()>) -> Result<T> {
    match resigned {
        Err(error) if error.kind() == ErrorKind::Lost => Err(error.with_work(WorkState::Finished)),
        // The work is over, so an unconfirmed resignation changes nothing.
        Ok(()) | Err(_) => Ok(output),
    }
}

/// Logs the error with which the work of `repeat` has ended, if any.
pub(crate) fn log_failed_work(name: &LockName, worked: Result<(), impl fmt::Display>) {
    if let Err(error) = worked {
        tracing::warn!(%name, %error, "the leader's work failed");
    }
}

/// # Finding the leader
impl<G: Guard> Election<G> {
    /// Returns the current leader and its value, or `None` if there is no leader.
    ///
    /// # Errors
    ///
    /// As [`Locks::inspect`](crate::Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn leader(&self) -> Result<Option<HeldBy>> {
        Observer::new(&self.owner, self.name.clone()?).leader().await
    }

    /// Watches the election through a `tokio::sync::watch` channel. The receiver holds the current leader and is
    /// notified when the leader or its value changes. While the store is unavailable, it keeps the last known state.
    /// Short-lived leaders may be skipped, but the latest is always delivered.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// async fn follow(election: &leasehold::Election) -> leasehold::Result<()> {
    ///     let mut leader = election.observe().await?;
    ///     loop {
    ///         let value = leader.borrow_and_update().as_ref().and_then(|by| by.value.clone());
    ///         println!("leader: {:?}", value.as_deref().map(String::from_utf8_lossy));
    ///         if leader.changed().await.is_err() {
    ///             return Ok(());
    ///         }
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Locks::inspect`](crate::Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe. Watching stops when the last receiver is dropped, the
    /// handle is closed, or the store has refused access for 30 seconds. The channel then closes, and holds `None`.
    pub async fn observe(&self) -> Result<watch::Receiver<Option<HeldBy>>> {
        self.owner.engine().connected().await?;
        self.owner.require_offers(Offer::Publish.into())?;
        let observer = Observer::new(&self.owner, self.name.clone()?);
        let seen = observer.holders().await?;
        let (sender, receiver) = watch::channel(leader_of(seen.clone()));
        runtime::for_engine()?.spawn(observer.run(seen, sender));
        Ok(receiver)
    }
}

/// # Acquiring a guard
impl<G: Guard> Election<G> {
    /// Waits until this caller is elected, and publishes `value` as the leader's value. The future owns its
    /// data and can be spawned.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire); [`Closed`](ErrorKind::Closed) as soon as a
    /// [shutdown](crate::Locks::shutdown) begins.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future withdraws the candidacy.
    pub fn campaign(&self, value: impl AsRef<[u8]>) -> Pin<Box<dyn Future<Output = Result<Leader<G>>> + Send>> {
        let lifecycle = self.lifecycle().clone();
        let elected = Box::pin(self.candidacy(value.as_ref()).acquire());
        // Boxed, because an opaque type would capture the type of `value`, and so could not be spawned.
        Box::pin(async move { lifecycle.while_open(elected).await })
    }

    /// Like [`campaign`](Election::campaign), but returns `None` without waiting if there is a leader.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](crate::Lock::try_acquire).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future withdraws the candidacy.
    pub async fn try_campaign(&self, value: impl AsRef<[u8]>) -> Result<Option<Leader<G>>> {
        self.lifecycle().refuse_from(Phase::Draining)?;
        self.candidacy(value.as_ref()).try_acquire().await
    }

    fn candidacy(&self, value: &[u8]) -> Acquisition<'_> {
        Acquisition { value: Some(value.into()), ..self.acquisition(self.share) }
    }

    /// Like [`campaign`](Election::campaign), but retries through outages if there is no wait limit.
    pub(crate) async fn campaign_through_outages(&self, value: &[u8]) -> Result<Leader<G>> {
        let mut standby = self.clone();
        standby.options.is_standby = true;
        standby.campaign(value).await
    }
}

/// # Settings
impl<G: Guard> Election<G> {
    option_methods!();
}

/// The guard of an elected leader. Leadership lasts until it resigns, is dropped or loses its lease. It
/// dereferences to its lock guard and to [`Validity`](crate::Validity).
///
/// ```
/// # use lock_core as leasehold;
/// async fn lead_once(locks: &leasehold::Locks) -> leasehold::Result<()> {
///     let leader = locks.election("scheduler").campaign("starting").await?;
///     leader.proclaim("10.0.0.7:8080").await?; // observers now see this value
///     leader.while_held(async { println!("scheduling") }).await?; // stops if leadership is lost
///     leader.resign().await
/// }
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// # lead_once(&leasehold::Locks::new(leasehold::MemoryStore::new())).await }
/// ```
///
/// To campaign again after each loss, use [`Election::repeat`] or [`Election::lead`].
#[must_use = "dropping the leader resigns immediately; bind it to a name"]
pub struct Leader<G: Guard = LockGuard>(G);

/// A leader with an [epoch](Leader::epoch).
pub type FencedLeader = Leader<FencedGuard>;

impl<G: Guard> Leader<G> {
    /// Replaces the leader's published value.
    ///
    /// From the first call on, the leader reads its value every third of the TTL, and every second once a call
    /// has had no answer. If an earlier value reached the store late, it publishes the latest one again.
    ///
    /// # Errors
    ///
    /// [`Lost`](crate::ErrorKind::Lost) if it is no longer the leader. If the store does not respond, returns the
    /// store's error, and either value may be published.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the value may or may not have been replaced.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<()> {
        self.lease().publish(value.as_ref()).await
    }

    /// Gives up leadership, so that the next candidate can be elected immediately.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::release`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the leader resigns in the background.
    pub async fn resign(self) -> Result<()> {
        self.into_lease().release().await
    }

    /// The same as [`resign`](Leader::resign).
    ///
    /// # Errors
    ///
    /// As [`LockGuard::release`].
    ///
    /// # Cancel safety
    ///
    /// As [`resign`](Leader::resign).
    pub async fn release(self) -> Result<()> {
        self.resign().await
    }
}

impl FencedLeader {
    /// Returns the fencing token, which is greater than that of every earlier leader.
    pub fn epoch(&self) -> &FencingToken {
        self.0.token()
    }
}

impl From<&FencedLeader> for Sequencer {
    fn from(leader: &FencedLeader) -> Sequencer {
        leader.sequencer()
    }
}

impl From<&Arc<FencedLeader>> for Sequencer {
    fn from(leader: &Arc<FencedLeader>) -> Sequencer {
        leader.sequencer()
    }
}

impl<G: Guard> Held for Leader<G> {
    fn of(lease: HeldLease) -> Result<Leader<G>> {
        G::of(lease).map(Leader)
    }

    fn lease(&self) -> &HeldLease {
        self.0.lease()
    }

    fn into_lease(self) -> HeldLease {
        self.0.into_lease()
    }
}

impl<G: Guard> Deref for Leader<G> {
    type Target = G;

    fn deref(&self) -> &G {
        &self.0
    }
}

impl<G: Guard> fmt::Debug for Leader<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Leader").field(&self.0).finish()
    }
}
