//! [`Election`]: the description of an election, and [`Leader`].

use std::fmt;
use std::future::Future;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::acquisition::Acquisition;
use super::description::description;
use super::fenced::FencedGuard;
use super::guard::sealed::Held;
use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::held_lease::HeldLease;
use super::observer::{Observer, leader_of};
use crate::runtime;
use crate::words::{ErrorKind, FencingToken, HeldBy, LockName, Offer, Result, Share};

description! {
    /// Description of an election: of those who campaign for a name one is the leader, and shows a value
    /// to everybody, such as its address. It holds nothing.
    ///
    /// A leader is the holder of a [`Lock`](crate::Lock) of the same name: the two exclude each other,
    /// and everything that is said about leases holds for it. Above all, a leader that was paused can
    /// believe in itself for a moment too long; what it writes should carry its
    /// [epoch](Leader::epoch).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
    /// let locks = lock_core::Locks::new(lock_core::MemoryStore::new());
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
    /// The store must offer [`Publish`](crate::Offer::Publish).
    Election
}

/// Delay before the next campaign after one that failed.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl<G: Guard> Election<G> {
    pub(crate) fn new(owner: &Arc<EngineHandle>, name: &str) -> Election<G> {
        // Its candidates wait for as long as there is a leader: nothing is wrong with that.
        Election::describe(owner, LockName::new(name), Share::Lock).class("election")
    }

    /// Waits until this caller is the leader, which shows `value` to everybody.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, it no longer campaigns.
    pub async fn campaign(&self, value: impl AsRef<[u8]>) -> Result<Leader<G>> {
        let value = Some(value.as_ref().into());
        Acquisition { value, ..self.acquisition(self.share) }.acquire().await
    }

    /// As [`campaign`](Election::campaign), and waits for a store that does not answer.
    pub(crate) async fn campaign_through_outages(&self, value: &[u8]) -> Result<Leader<G>> {
        loop {
            match self.campaign(value).await {
                Err(error) if error.is_retryable() && error.kind() != ErrorKind::Contended => {
                    runtime::on_any_runtime(async { tokio::time::sleep(RETRY_DELAY).await }).await;
                }
                answer => return answer,
            }
        }
    }

    /// Runs `work` as the leader, whenever this caller is elected, until it ends once while it is
    /// the leader; then resigns, and returns its output. If the leadership is lost, `work` is dropped
    /// at its current await point, and the caller campaigns again. A store that does not answer is
    /// waited for.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::Locks::new(lock_core::MemoryStore::new());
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
    /// As [`campaign`](Election::campaign), if a retry cannot help, or the limit of
    /// [`wait`](Election::wait) ends.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, so is `work`, and the leader resigns in the background.
    pub async fn lead<W: Future>(
        &self,
        value: impl AsRef<[u8]>,
        mut work: impl FnMut(Arc<Leader<G>>) -> W,
    ) -> Result<W::Output> {
        let value = value.as_ref();
        loop {
            let leader = Arc::new(self.campaign_through_outages(value).await?);
            let done = leader.lease().validity().while_held(work(leader.clone())).await;
            if let Ok(output) = done {
                if let Some(leader) = Arc::into_inner(leader) {
                    // The work is done: whether the store heard of it in time changes nothing.
                    let _ = leader.resign().await;
                }
                return Ok(output);
            }
        }
    }

    /// The leader now, with the value that it shows; `None` if there is none.
    ///
    /// # Errors
    ///
    /// As [`Locks::inspect`](crate::Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// It changes nothing.
    pub async fn leader(&self) -> Result<Option<HeldBy>> {
        Observer::new(&self.owner, self.name.clone()?).leader().await
    }

    /// Observes who leads: the receiver has the leader now, and is notified of each change of leader
    /// or value. While the store does not answer it keeps the last answer. Leaders that follow each
    /// other faster than they are looked at may be left out; the last is always there.
    ///
    /// # Errors
    ///
    /// As [`Locks::inspect`](crate::Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// It changes nothing. It ends when the last receiver is dropped.
    pub async fn observe(&self) -> Result<watch::Receiver<Option<HeldBy>>> {
        self.owner.require_offers(Offer::Publish.into())?;
        let observer = Observer::new(&self.owner, self.name.clone()?);
        let seen = observer.look().await?;
        let (sender, receiver) = watch::channel(leader_of(seen.clone()));
        runtime::for_engine()?.spawn(observer.run(seen, sender));
        Ok(receiver)
    }
}

/// Leads until it resigns, is dropped or is lost. It derefs to its guard, and so to
/// [`Validity`](crate::Validity).
#[must_use = "dropping the leader resigns immediately; bind it to a name"]
pub struct Leader<G: Guard = LockGuard>(G);

/// A leader with an [epoch](Leader::epoch).
pub type FencedLeader = Leader<FencedGuard>;

impl<G: Guard> Leader<G> {
    /// Replaces the value that it shows.
    ///
    /// # Errors
    ///
    /// [`Lost`](ErrorKind::Lost) if it no longer leads; otherwise, if no answer came, the store's
    /// error: then it is unknown which value is shown.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the value may or may not have been replaced.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<()> {
        self.lease().publish(value.as_ref()).await
    }

    /// Ends its leadership, so that the next one leads at once.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::release`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, it resigns in the background.
    pub async fn resign(self) -> Result<()> {
        self.into_lease().release().await
    }
}

impl FencedLeader {
    /// The fencing token: greater than that of every earlier leader.
    pub fn epoch(&self) -> &FencingToken {
        self.0.token()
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
