//! [`AllOf`]: several locks that are acquired together.

use std::sync::Arc;
use std::time::Duration;

use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::held_lease::HeldLease;
use super::leases::HasLeases as _;
use super::lock::Lock;
use super::multi::{MultiGuard, non_empty};
use super::scoped::run_methods;
use super::step::{CallStart, Role};
use crate::client::engine::ReleaseWait;
use crate::support::erased;
use crate::support::retry::Retry;
use crate::types::{Error, ErrorKind, Result};

/// The most locks that are tried at once, so that a large set does not flood a store that cannot batch.
const MAX_CONCURRENT_TRIES: usize = 128;

/// A set of locks for work that needs them all, such as a transfer between two accounts. Created by
/// [`Locks::all`](crate::Locks::all); creating it acquires nothing.
///
/// A caller waits for one lock at a time, in byte order of their names, so callers with overlapping sets
/// cannot deadlock. This holds only if every caller that needs several of them uses `AllOf`, rather than
/// acquiring one lock while holding another.
///
/// Once it has the first lock, it tries the others together, so a free set of up to 129 locks costs two round trips
/// on a store that batches. Those behind a busy lock are released again, and can briefly refuse another caller's try.
///
/// [`hold_at_least`](Lock::hold_at_least) and [`at_most`](Lock::at_most) count from the moment at which all
/// locks are held. A [`fixed`](Lock::fixed) lease that has used over 5% of its TTL by then is renewed once. The call
/// fails if the store has not confirmed that renewal when the wait ends.
///
/// ```
/// # use lock_core as leasehold;
/// async fn transfer(locks: &leasehold::Locks) -> leasehold::Result<()> {
///     let both = locks.all(["account/2", "account/1"]).acquire().await?;
///     both.while_held(async { println!("transferring") }).await?; // stops if either is lost
///     both.release().await
/// }
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// # transfer(&leasehold::Locks::new(leasehold::MemoryStore::new())).await }
/// ```
#[derive(Debug)]
pub struct AllOf<G: Guard = LockGuard>(Vec<Lock<G>>);

/// # Running work
impl<G: Guard> AllOf<G> {
    run_methods!("all the locks", MultiGuard<G>, acquire, try_acquire => run, run_or_skip, run_owned, run_to_completion);

    fn handle(&self) -> Result<Arc<EngineHandle>> {
        non_empty(&self.0)?[0].handle()
    }
}

/// # Acquiring a guard
impl<G: Guard> AllOf<G> {
    pub(crate) fn new(mut locks: Vec<Lock<G>>) -> AllOf<G> {
        locks.sort_by(|a, b| a.sort_key().cmp(b.sort_key()));
        locks.dedup_by(|a, b| a.sort_key() == b.sort_key());
        AllOf(locks)
    }

    /// Acquires all the locks. If one fails, those already acquired are released. One that is lost during the
    /// wait for another is acquired again. The future owns its data and can be spawned.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`InvalidConfig`](ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub fn acquire(&self) -> impl Future<Output = Result<MultiGuard<G>>> + Send + 'static + use<G> {
        let all = self.clone();
        async move {
            let locks = non_empty(&all.0)?;
            let started = CallStart::now(&locks[0].owner().engine().clock);
            // Only once, so that contention costs at most one extra batch. A single further lock gains nothing.
            let mut may_try_rest = locks.len() > 2;
            loop {
                let mut guards: Vec<G> = Vec::with_capacity(all.0.len());
                while let Some(lock) = all.0.get(guards.len()) {
                    guards.push(lock.acquire_as(Role::Part, started).await?);
                    if may_try_rest {
                        may_try_rest = false;
                        Box::pin(all.try_rest(&mut guards, started)).await?;
                    }
                }
                all.restart_fixed(&guards, started).await?;
                let guards = guards.into_iter().map(Some).collect();
                if let Some(guard) = all.complete(guards, ReleaseWait::FirstAttempt).await? {
                    return Ok(guard);
                }
            }
        }
    }

    /// Tries the locks after those in `guards` at once, and adds the ones before the first refusal. Keeping a later
    /// one during the wait for that lock could deadlock.
    async fn try_rest(&self, guards: &mut Vec<G>, started: CallStart<'_>) -> Result<()> {
        for batch in self.0[guards.len()..].chunks(MAX_CONCURRENT_TRIES) {
            let answers = erased::join_all(batch.iter().map(Lock::try_tentatively)).await;
            let mut kept = Vec::new();
            for (lock, answer) in batch.iter().zip(answers) {
                match answer {
                    Ok(Some(guard)) => kept.push(lock.keep(guard, started)),
                    Err(error) if started.has_reached(lock.wait_limit()) => {
                        return Err(error);
                    }
                    // The wait for this lock retries an error, or reports it.
                    Ok(None) | Err(_) => break,
                }
            }
            let is_complete = kept.len() == batch.len();
            guards.extend(erased::try_join_all(kept).await?);
            if !is_complete {
                break;
            }
        }
        Ok(())
    }

    /// Gives the fixed leases that have aged during the wait their whole TTL again. Releasing and acquiring them
    /// instead would hand them to the next waiter.
    async fn restart_fixed(&self, guards: &[G], started: CallStart<'_>) -> Result<()> {
        let mut aged = Vec::new();
        for (lock, guard) in self.0.iter().zip(guards) {
            if is_aged_fixed_lease(guard.lease()) {
                aged.push((guard.lease(), lock.wait_limit()));
            }
        }
        for batch in aged.chunks(MAX_CONCURRENT_TRIES) {
            let mut renewals = Vec::new();
            for &(lease, limit) in batch {
                renewals.push(renew_unless_lost(lease, started.time_left(limit)));
            }
            erased::try_join_all(renewals).await?;
        }
        Ok(())
    }

    /// Acquires all the locks if they are all free. Otherwise returns `None` and holds none of them. The
    /// future owns its data and can be spawned.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`]; [`InvalidConfig`](ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<MultiGuard<G>>>> + Send + 'static + use<G> {
        let all = self.clone();
        async move {
            // One at a time, or two overlapping tries could both fail.
            let locks = non_empty(&all.0)?;
            let guards = locks.iter().map(|_| None).collect();
            all.complete(guards, ReleaseWait::Retries).await
        }
    }

    /// Acquires the locks whose guard is missing or lost, and starts the hold times. It does not wait, which
    /// out of order could deadlock, but releases all and returns `None`.
    async fn complete(&self, mut guards: Vec<Option<G>>, wait: ReleaseWait) -> Result<Option<MultiGuard<G>>> {
        for (at, lock) in self.0.iter().enumerate() {
            if let Some(lost) = guards[at].take_if(|guard| guard.check().is_err()) {
                // The store may still have it.
                let _ = lost.lease().release_in_place(wait).await;
            }
            if guards[at].is_none() {
                guards[at] = lock.try_as_part().await?;
            }
            if guards[at].is_none() {
                // If a store does not answer, this continues in the background.
                let partial = MultiGuard::join(guards.into_iter().flatten());
                let _ = partial.leases().release(wait).await;
                return Ok(None);
            }
        }
        let all = MultiGuard::join(guards.into_iter().flatten());
        if let Err(reason) = all.check() {
            let text = format!("a lock was lost before all of its set were acquired ({reason}); use a longer TTL");
            return Err(Error::refused(ErrorKind::TimedOut, text));
        }
        for (lock, guard) in self.0.iter().zip(all.guards()) {
            lock.start_times(guard);
        }
        Ok(Some(all))
    }
}

/// # Settings
impl<G: Guard> AllOf<G> {
    /// Sets the [TTL](Lock::ttl) of each lock.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> AllOf<G> {
        self.each(|lock| lock.ttl(ttl))
    }

    /// Sets the [wait limit](Lock::wait) for the whole set.
    #[must_use]
    pub fn wait(self, limit: Duration) -> AllOf<G> {
        self.each(|lock| lock.wait(limit))
    }

    /// Applies settings to each lock, as in `locks.all(["a", "b"]).each(|lock| lock.at_most(limit))`. The
    /// [`Lock::wait`] limit applies to the whole set.
    #[must_use]
    pub fn each(self, set: impl FnMut(Lock<G>) -> Lock<G>) -> AllOf<G> {
        AllOf(self.0.into_iter().map(set).collect())
    }
}

impl<G: Guard> Clone for AllOf<G> {
    fn clone(&self) -> Self {
        AllOf(self.0.clone())
    }
}

fn is_aged_fixed_lease(lease: &HeldLease) -> bool {
    if !lease.claim().is_fixed() {
        return false;
    }
    let validity = lease.validity();
    let age = lease.engine().clock.now().since(validity.session().schedule().last_renewal());
    age > validity.ttl() / 20
}

/// Retries a renewal for `time_left`. A loss is no error, because the set acquires that lock again.
async fn renew_unless_lost(lease: &HeldLease, time_left: Option<Duration>) -> Result<()> {
    let mut retry = Retry::for_holder(time_left).had_access(true);
    loop {
        match lease.renew().await {
            Err(error) if lease.validity().is_valid() => retry.back_off(error).await?,
            Ok(()) | Err(_) => return Ok(()),
        }
    }
}
