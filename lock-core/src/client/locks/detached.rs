//! Leases without a guard: detaching one, and releasing or extending it by its holder.

use std::time::Duration;

use super::fenced::FencedGuard;
use super::guard::{Guard, LockGuard};
use super::locks::Locks;
use super::options::LockOptions;
use crate::contract::{BreakMode, Claim, ReleaseOutcome, RenewalBatch, RenewalOutcome};
use crate::support::observe::Verb;
use crate::support::retry::{RELEASE_RETRY_TIME, Retry};
use crate::types::{
    Effect, Error, ErrorKind, Guarantees, HeldBy, Holder, LeaseNeeds, LockName, LossReason, Result, Space,
};

/// What a store needs so that any process can renew or release a lease for its holder.
const BY_HOLDER: Guarantees = Guarantees::NONE.leases(LeaseNeeds::NONE.outlives_process().individual_ttl());

impl LockGuard {
    /// Gives up the guard of a [`fixed`](crate::Lock::fixed) lease without releasing it, and returns its holder.
    ///
    /// The lock stays held until its TTL ends, even if this process exits. Any process can then call
    /// [`Locks::release_holder`] or [`Locks::extend_holder`]. Nothing stops the work when the lease expires,
    /// and existing [`Validity`](crate::Validity) views report it as released.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # use std::time::Duration;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let holder = locks.lock("deploy").ttl(Duration::from_secs(600)).fixed().acquire().await?.detach()?;
    /// // Later, possibly in another process:
    /// locks.extend_holder("deploy", holder, Duration::from_secs(1800)).await?;
    /// locks.release_holder("deploy", holder).await
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// - [`TooWeak`](ErrorKind::TooWeak) if the store's leases end with their process. To refuse such a store
    ///   at connect, require [`LeaseNeeds::outlives_process`].
    /// - [`InvalidConfig`](ErrorKind::InvalidConfig) if the lease is not fixed, or has a minimum or maximum hold
    ///   time, which only a guard can enforce.
    /// - [`Lost`](ErrorKind::Lost) if the lease is lost.
    ///
    /// After an error, the lock is released in the background.
    pub fn detach(self) -> Result<Holder> {
        self.0.detach()
    }
}

impl FencedGuard {
    /// Gives up the guard without releasing the lease, like [`LockGuard::detach`]. The token stays the same.
    ///
    /// # Errors
    ///
    /// As [`LockGuard::detach`].
    pub fn detach(self) -> Result<Holder> {
        self.into_parts().0.detach()
    }
}

/// # Detached leases
impl<G: Guard> Locks<G> {
    /// Releases the lease that this holder has [detached](LockGuard::detach). If the call reaches the store
    /// late, it does not end a later lease of the same holder. A temporary error is retried for 30 seconds.
    ///
    /// Do not use it on the holder of a live guard, which would stay valid until its next renewal.
    ///
    /// # Errors
    ///
    /// [`Lost`](ErrorKind::Lost) if the holder does not hold the name; otherwise as
    /// [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock may or may not have been released. Retrying is safe.
    pub async fn release_holder(&self, name: impl AsRef<str>, holder: Holder) -> Result<()> {
        let name = LockName::new(name)?;
        let engine = self.engine();
        let mut retry = Retry::for_detached_holder(Some(RELEASE_RETRY_TIME));
        // The lease is read only once, so that a retry cannot end a later lease of the same holder.
        let own = loop {
            match self.lease_of(&name, holder).await {
                Err(error) if error.is_retryable() => wait_for_store(&mut retry, error).await?,
                own => break own?,
            }
        };
        let mut may_be_applied = false;
        let was_held = loop {
            match self.release_lease(&name, holder, &own).await {
                Err(error) if error.is_retryable() => {
                    if error.may_have_taken_effect() {
                        may_be_applied = true;
                    }
                    wait_for_store(&mut retry, error).await?;
                }
                was_held => break was_held?,
            }
        };
        engine.queues.wake_head(&name, own.share.space());
        // A retry finds nothing if an earlier attempt released the lease and its response was lost.
        if was_held || may_be_applied { Ok(()) } else { Err(LossReason::NotHeld.into()) }
    }

    /// Makes one attempt to release the lease that the store showed as `own`. Returns true if it was still held.
    async fn release_lease(&self, name: &LockName, holder: Holder, own: &HeldBy) -> Result<bool> {
        let engine = self.engine();
        if self.guarantees().shortfalls(&BY_HOLDER).is_empty() {
            let claim = claim_of(name, holder, own, Locks::DEFAULT_TTL);
            let outcome = engine.bounded(Verb::Release, engine.store.release(&claim, Duration::ZERO)).await?;
            return Ok(outcome == ReleaseOutcome::Held);
        }
        // Only its own process can release a session's lease. Such a store never reuses a holder.
        let eviction = engine.bounded(Verb::Release, engine.store.break_lock(name, own, BreakMode::Now)).await?;
        Ok(eviction.is_some())
    }

    /// Extends the lease that this holder has [detached](LockGuard::detach), so that it lasts for at least
    /// `ttl` from the start of this call. The token stays the same, a lease with more time left is not
    /// shortened, and an expired one is never acquired again.
    ///
    /// Extend a lease from one place at a time: of two overlapping calls, the store keeps the TTL of the one
    /// that it applies last. A call that failed with an unknown outcome can still be applied.
    ///
    /// # Errors
    ///
    /// - [`Lost`](ErrorKind::Lost) if the holder does not hold the name.
    /// - [`TooWeak`](ErrorKind::TooWeak) if the store's leases belong to sessions or connections. To refuse
    ///   such a store at connect, require [`LeaseNeeds::individual_ttl`].
    /// - [`InvalidConfig`](ErrorKind::InvalidConfig) for a TTL that a fixed lease cannot have.
    /// - Otherwise as [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lease may or may not have been extended.
    pub async fn extend_holder(&self, name: impl AsRef<str>, holder: Holder, ttl: Duration) -> Result<()> {
        let name = LockName::new(name)?;
        let engine = self.engine();
        engine.connected().await?;
        self.require(&BY_HOLDER)?;
        LockOptions::check_ttl(ttl)?;
        self.guarantees().limits.check(ttl, Duration::ZERO, true, None)?;
        let own = self.lease_of(&name, holder).await?;
        // The remaining time may be an estimate, so only a renewal proves that the lease lasts long enough.
        let longest = ttl.max(own.remaining.unwrap_or_default());
        let batch = RenewalBatch::new(&engine.clock, [claim_of(&name, holder, &own, longest)]);
        let renewed = engine.bounded(Verb::Renew, engine.store.renew(&batch)).await;
        match batch.iter().find_map(|entry| entry.outcome()) {
            Some(RenewalOutcome::NotHeld) => Err(LossReason::NotHeld.into()),
            Some(RenewalOutcome::HeldFor(kept) | RenewalOutcome::HeldSince(_, kept)) => {
                // Stores count in milliseconds.
                if ttl.saturating_sub(kept) < Duration::from_millis(1) {
                    return Ok(());
                }
                let text = format!("the store extended \"{name}\" by only {kept:?}; use that TTL or less");
                Err(Error::new(ErrorKind::InvalidConfig, Effect::Unknown, text))
            }
            None => match renewed {
                Err(error) => Err(error),
                Ok(()) => Err(engine.no_answer(&format!("extending \"{name}\""))),
            },
        }
    }

    async fn lease_of(&self, name: &LockName, holder: Holder) -> Result<HeldBy> {
        for space in [Space::Locks, Space::Permits] {
            let holders = self.inspect_in(space, name).await?;
            if let Some(own) = holders.into_iter().find(|by| by.holder == Some(holder) && !by.vacant) {
                return Ok(own);
            }
        }
        Err(LossReason::NotHeld.into())
    }
}

async fn wait_for_store(retry: &mut Retry, error: Error) -> Result<()> {
    tracing::debug!(%error, "waiting for the store");
    retry.back_off(error).await
}

/// A claim for the lease that the store shows as `own`.
fn claim_of(name: &LockName, holder: Holder, own: &HeldBy, ttl: Duration) -> Claim {
    let claim = Claim::new(name.clone(), ttl).with_holder(holder).with_share(own.share);
    if let Some(token) = &own.token {
        claim.set_shown_token(token);
    }
    claim
}
